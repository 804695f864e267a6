package mirror

import (
	ring "container/list"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

const (
	// chunkIdleTime is how long a chunk stays in memory after its last read.
	chunkIdleTime = time.Minute
	// localChunkBytes limits the memory for cached chunks in an agent that is not a relay.
	localChunkBytes = 8 << 20
	// maxChunkFetches limits the concurrent chunk fetches of all readers, to about a megabyte in
	// flight.
	maxChunkFetches = 32
	// chunkGCInterval is the interval at which chunks that the cluster has garbage-collected are
	// removed from disk.
	chunkGCInterval = time.Hour
)

// chunkCache is an LRU cache of the chunks of large values. It pays off because the clients of an
// agent, and the agents behind a relay, tend to read the same chunks at about the same time. Chunks
// are world-readable and immutable; see tiers.PiecesPath.
type chunkCache struct {
	up   tiers.Tier
	disk *disk.Pieces // persists chunks across restarts; may be nil
	room int64        // memory limit, in bytes
	work *sync.WaitGroup
	ctx  context.Context // context for fetches, which several callers may share
	// fetching is a semaphore that limits concurrent fetches.
	fetching chan struct{}

	mu     sync.Mutex
	byPath map[string]*ring.Element // guarded by mu
	used   ring.List                // list of *cachedChunk, most recently used first; guarded by mu
	bytes  int64                    // guarded by mu
	tidier *time.Timer              // runs evictIdle; nil while the cache is empty; guarded by mu
}

type cachedChunk struct {
	path string
	done chan struct{} // closed when the fetch has finished
	view tiers.View    // the result of the fetch; failures are not cached
	err  error
	at   time.Time // time of last use; guarded by chunkCache.mu
	size int64     // bytes counted in chunkCache.bytes; guarded by chunkCache.mu
}

func (p *chunkCache) init(up tiers.Tier, room int64, m *Mirror) {
	p.up, p.room, p.ctx, p.work = up, max(room, 0), m.ctx, &m.work
	p.byPath = make(map[string]*ring.Element)
	p.fetching = make(chan struct{}, maxChunkFetches)
	if p.disk = m.cfg.Disk.Pieces(); p.disk != nil {
		p.work.Go(p.collect)
	}
}

// read returns the chunk at path, fetching it if it is not cached.
func (p *chunkCache) read(ctx context.Context, path string) (tiers.View, error) {
	x := p.use(path)
	select {
	case <-x.done:
		return x.view, x.err
	case <-ctx.Done():
		return tiers.View{}, &tiers.OpError{Op: "read", Path: path, Err: ctxerr.Of(ctx)}
	}
}

// use returns the cache entry for path, and starts a fetch if there is none.
func (p *chunkCache) use(path string) *cachedChunk {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e, ok := p.byPath[path]; ok {
		x := e.Value.(*cachedChunk)
		x.at = time.Now()
		p.used.MoveToFront(e)
		return x
	}
	x := &cachedChunk{path: path, done: make(chan struct{}), at: time.Now()}
	if p.ctx.Err() != nil {
		x.err = &tiers.OpError{Op: "read", Path: path, Err: tiers.ErrClosed}
		close(x.done)
		return x
	}
	p.byPath[path] = p.used.PushFront(x)
	p.work.Go(func() { p.fetch(x) })
	return x
}

func (p *chunkCache) fetch(x *cachedChunk) {
	if data, ok := p.disk.Get(x.path); ok {
		x.view = tiers.View{Data: data, Stat: tiers.Stat{DataLength: int32(len(data))}}
	} else if x.view, x.err = p.readUpstream(x.path); x.err == nil {
		// Store the data before waking readers. If it is a value's manifest, they fetch its chunks
		// next, and the disk keeps only chunks that a stored manifest lists.
		p.disk.Keep(x.path, x.view.Data)
	}
	close(x.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.byPath[x.path]
	switch {
	case e == nil || e.Value != x: // the entry was evicted during the fetch
		return
	case x.err != nil:
		p.forget(e)
		return
	}
	x.size = int64(nodeSize + len(x.path) + len(x.view.Data))
	p.bytes += x.size
	for p.bytes > p.room && p.used.Len() > 0 {
		p.forget(p.used.Back())
	}
	if p.tidier == nil && p.used.Len() > 0 {
		p.tidier = time.AfterFunc(chunkIdleTime, p.evictIdle)
	}
}

// readUpstream reads a chunk from the member, once fewer than maxChunkFetches are in flight.
func (p *chunkCache) readUpstream(path string) (tiers.View, error) {
	p.fetching <- struct{}{} // cannot block forever: other fetches end with p.ctx
	defer func() { <-p.fetching }()
	return p.up.Read(p.ctx, tiers.Query{
		Path: path, Want: tiers.WantData, Caller: []tiers.Identity{tiers.Anyone},
	})
}

// forget evicts an entry. Callers that are already waiting for it still get its result. The caller
// must hold p.mu.
func (p *chunkCache) forget(e *ring.Element) {
	x := e.Value.(*cachedChunk)
	p.used.Remove(e)
	delete(p.byPath, x.path)
	p.bytes -= x.size
}

// invalidateOnFreshRead evicts a chunk from memory and disk if q reads it with Fresh set. A reader
// does that when the cached chunk has failed its hash check.
func (p *chunkCache) invalidateOnFreshRead(q *tiers.Query) {
	if !q.Fresh || q.Want != tiers.WantData || !strings.HasPrefix(q.Path, tiers.PiecesPath+"/") {
		return
	}
	p.mu.Lock()
	if e := p.byPath[q.Path]; e != nil {
		p.forget(e)
	}
	p.mu.Unlock()
	p.disk.Forget(q.Path)
}

// collect periodically removes from disk the chunks of large values that no longer exist in the
// cluster.
func (p *chunkCache) collect() {
	look := time.NewTicker(chunkGCInterval)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-p.ctx.Done():
			return
		}
		for _, list := range p.disk.Lists() {
			_, err := p.up.Read(p.ctx, tiers.Query{Path: list, Want: tiers.WantStat, Fresh: true})
			if errors.Is(err, tiers.ErrNoNode) {
				p.disk.Drop(list)
			}
		}
	}
}

// evictIdle evicts the chunks that have not been read for chunkIdleTime.
func (p *chunkCache) evictIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := p.used.Back(); e != nil && time.Since(e.Value.(*cachedChunk).at) >= chunkIdleTime; {
		before := e.Prev()
		p.forget(e)
		e = before
	}
	p.tidier = nil
	if p.used.Len() > 0 && p.ctx.Err() == nil {
		p.tidier = time.AfterFunc(chunkIdleTime/4, p.evictIdle)
	}
}

func (p *chunkCache) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tidier != nil {
		p.tidier.Stop()
	}
}
