package tree

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// part is one chunk of a snapshot that is being decoded and loaded into a tree.
type part struct {
	payload bytes.Buffer
	znodes  []decodedZnode // the decoded records, if the chunk contains only znodes
	only    bool           // the chunk contains only znode records
	decoded chan struct{}  // receives a value once the chunk has been decoded
}

// assembly is the pipeline that loads a snapshot. Several goroutines decode znode records, which
// make up most of a snapshot, and one goroutine inserts the results in chunk order. That goroutine
// owns the loader until end returns.
type assembly struct {
	decode chan *part
	order  chan *part
	spare  chan *part
	all    sync.WaitGroup
	failed error // first error from loadPart
}

// decoders returns the number of decoding goroutines. The single inserting goroutine can keep up
// with about three.
func decoders() int { return min(runtime.GOMAXPROCS(0), 3) }

func (l *loader) assemble() *assembly {
	n := decoders()
	ahead := 4 * n
	a := &assembly{
		decode: make(chan *part, ahead),
		order:  make(chan *part, ahead),
		spare:  make(chan *part, ahead),
	}
	for range ahead {
		a.spare <- &part{decoded: make(chan struct{}, 1)}
	}
	for range n {
		d := &decoder{znodes: l.znodes, base: l.own.base}
		a.all.Go(func() {
			for p := range a.decode {
				p.znodes, p.only = d.decodeChunk(p.payload.Bytes(), p.znodes[:0])
				p.decoded <- struct{}{}
			}
		})
	}
	a.all.Go(func() {
		for p := range a.order {
			<-p.decoded
			if a.failed == nil {
				a.failed = l.loadPart(p)
			}
			if a.failed == nil && l.maxFootprint > 0 && l.footprint() > l.maxFootprint {
				a.failed = ErrImageTooLarge
			}
			clear(p.znodes)
			a.spare <- p
		}
	})
	return a
}

// read reads the next chunk from r into the pipeline and reports whether it was the last one.
func (a *assembly) read(r io.Reader) (last bool, err error) {
	p := <-a.spare
	payload, err := readChunk(r, &p.payload)
	if err != nil {
		return false, err
	}
	last = isLast(payload)
	a.decode <- p
	a.order <- p
	return last, nil
}

// end waits until all chunks have been loaded and returns the first error.
func (a *assembly) end() error {
	close(a.decode)
	close(a.order)
	a.all.Wait()
	return a.failed
}

// loadPart inserts the records of one chunk into the loader's content.
func (l *loader) loadPart(p *part) error {
	if !p.only || !l.headed || l.done {
		return l.chunk(p.payload.Bytes())
	}
	for i := range p.znodes {
		if err := l.add(&p.znodes[i]); err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
	}
	return nil
}

// add inserts a znode and adds it to its parent's child list. The parent need not have been loaded
// yet.
func (l *loader) add(z *decodedZnode) error {
	if !z.state.exists() || l.level < Level2 && z.state.overflowed() ||
		l.level < Level3 && z.state.implicit() {
		return fmt.Errorf("the snapshot's record of znode %q is invalid", z.path)
	}

	// Only this goroutine may intern ACLs, so the decoders leave the splitting to it.
	acl := l.acls.of(z.state)
	if z.state.body == nil && len(acl.key) > maxCopiedACL {
		split := state{acl: acl}
		z.state.packed.unpack(&split) // shares no data, which would retain the copy of the ACL
		z.state = split.store()
		z.sum = z.state.hash(xxhash.Sum64String(z.path))
	}

	if !l.znodes.load(z.hash, z.mark, z.path, z.state) {
		return fmt.Errorf("duplicate znode %q", z.path)
	}
	l.tally.znodes++
	l.znodeSum += z.sum
	l.acls.acquire(acl)
	l.dataBytes += int64(z.state.size())
	l.znodeBytes += znodeFootprint(z.path, z.state)
	l.indexSettings(z.path, true)
	if z.state.kind() == ephemeral {
		l.owned = append(l.owned, z.path)
	} else if _, ok := z.state.class(); ok {
		l.reapable = append(l.reapable, z.path)
	}

	if z.path == "/" {
		return nil
	}
	parent := z.path[:max(z.slash, 1)]
	kids := l.lists[parent]
	if kids == nil {
		kids = newChildren(nil, l.znodes.packed.seed)
		l.lists[parent] = kids
	}
	kids.names.collect(z.name, z.path[z.slash+1:], struct{}{})
	kids.census.Add(z.path[z.slash+1:])
	kids.bytes += int64(z.state.size())
	return nil
}

// finish checks that the loaded records are consistent with each other, and builds the remaining
// indexes.
func (l *loader) finish() error {
	for _, path := range []string{"/", "/zookeeper", ConfigPath, "/zookeeper/quota"} {
		if !l.exists(path) {
			return fmt.Errorf("%w: znode %s is missing from the snapshot", ErrCorrupt, path)
		}
	}

	for _, path := range l.owned {
		l.ephemerals++
		if p, _ := l.znodes.packed.get(path); !l.sessions.own(path, p, l.level) {
			return fmt.Errorf("%w: the session that owns %q does not exist", ErrCorrupt, path)
		}
	}
	l.owned = nil
	l.rehashCluster()
	l.sessions.ended.recount()

	// The child sets support no lookups until they are rehashed.
	for path, kids := range l.lists {
		kids.names.rehash(0)
		z := l.znode(path)
		if z == nil || z.kind == ephemeral || z.kids == nil {
			return fmt.Errorf(
				"%w: parent znode %q is missing from the snapshot or cannot have children",
				ErrCorrupt, path)
		}
		if path != "/" {
			kids.up = l.siblings(path)
		}
	}

	for _, path := range l.reapable {
		p, _ := l.znodes.packed.get(path)
		l.trackCandidate(path, nil, p)
	}
	l.reapable = nil

	// Counting adds to the totals of all ancestors, so reset every total before the first count.
	own := make(map[*children]int64, len(l.lists)) // data size of the direct children only
	for _, kids := range l.lists {
		own[kids], kids.bytes = kids.bytes, 0
	}
	for kids, bytes := range own {
		kids.count(kids.len(), bytes)
	}

	if err := l.histories.finish(&l.content, l.own.isACL); err != nil {
		return err
	}
	if err := l.logLoader.finish(&l.logs); err != nil {
		return err
	}
	for id := range l.sessions.live.each {
		if l.sessions.ended.has(id) {
			return fmt.Errorf("%w: session %v is recorded as both live and ended", ErrCorrupt, id)
		}
	}
	return nil
}
