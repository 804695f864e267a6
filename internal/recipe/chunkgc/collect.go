package chunkgc

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// Grace is how long uploaded chunks are kept while no value refers to them, and therefore how
	// long a writer may stall.
	Grace = 10 * time.Minute
	// Interval is how often the leader must call Collector.Collect.
	Interval = time.Minute
	// deleteBatchSize is the maximum number of znodes deleted in one transaction.
	deleteBatchSize = 64
)

// Collector garbage-collects unreferenced chunks. It runs on the Raft leader and is not safe for
// concurrent use.
type Collector struct {
	*Index
	capacity func() int64
	idle     map[string]idle // unreferenced chunk lists, by path
	// dropped holds the newest version of each path that the drop request covers.
	dropped map[string]versionID
	settled bool // the drop request covered no version in the previous pass
}

// idle tracks a list of chunks that no value refers to, until it is old enough to be deleted.
type idle struct {
	since time.Time
	there int // number of its chunks that existed at that time
}

// NewCollector returns a Collector for tree. capacity returns the cluster's memory budget in bytes,
// or 0 if there is none.
func NewCollector(tree Tree, capacity func() int64) *Collector {
	return &Collector{Index: newIndex(tree), capacity: capacity, idle: make(map[string]idle)}
}

// Forget discards the Collector's state, so that unreferenced chunks are kept for the full ten
// minutes again. Call it when the member's leadership has been interrupted.
func (c *Collector) Forget() {
	clear(c.idle)
	clear(c.versions)
	c.dropped, c.settled = nil, false
}

// Collect deletes the chunks that have been unreferenced for long enough, and returns the number of
// deleted znodes. If a value is written during the call, its chunks are left for the next call.
func (c *Collector) Collect(ctx context.Context) (deleted int, err error) {
	requestErr := c.applyRequest(ctx)
	byPath, err := c.storesByPath()
	if err != nil {
		return 0, err
	}
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		n, failed := c.collectPath(ctx, path, byPath[path])
		deleted, err = deleted+n, cmp.Or(err, failed) // One bad store must not block the others.
		if ctx.Err() != nil || retry.Transient(failed) {
			break
		}
	}
	return deleted, cmp.Or(err, requestErr)
}

// applyRequest determines the versions that the drop request covers, and deletes a request that is
// fulfilled. That takes two passes, because a new leader may not know the budget in its first.
func (c *Collector) applyRequest(ctx context.Context) error {
	request, err := c.readRequest()
	if err != nil {
		return err
	}
	if !request.exists {
		c.dropped, c.settled = nil, false
		return nil
	}
	s, err := c.survey()
	if err != nil {
		return err
	}
	c.dropped = make(map[string]versionID)
	for _, v := range slices.Backward(s.excess(request.zxid, c.capacity())) {
		c.dropped[v.path] = v.id
	}
	fulfilled := c.settled && len(c.dropped) == 0
	c.settled = len(c.dropped) == 0
	if !fulfilled {
		return nil
	}
	if err := c.do(ctx, []tiers.Op{request.deleteOp()}); !errors.Is(err, tiers.ErrBadVersion) {
		return steps.IgnoreMissing(err)
	}
	return nil // a member has renewed the request
}

// collectPath deletes the unreferenced chunks of one path. It reads the chunks before the
// references to them. A reference added in between increments the version of the guard znode
// "turn", which makes the deletion fail.
func (c *Collector) collectPath(
	ctx context.Context, path string, stores []string,
) (deleted int, err error) {
	p, err := c.readPath(path, stores)
	if err != nil {
		return 0, err
	}
	retained := maps.Clone(p.live)
	for _, v := range p.old {
		if newest, ok := c.dropped[path]; ok && v.id == newest {
			break
		}
		retained[v.list] = true
	}
	for store, x := range p.stores {
		if x.later { // References in a newer format are unknown.
			continue
		}
		n, failed := c.sweep(ctx, store, x, retained)
		deleted += n
		if !errors.Is(failed, tiers.ErrBadVersion) {
			err = cmp.Or(err, failed)
		}
	}
	return deleted, err
}

// sweep deletes the expired chunk lists and unreferenced chunks of one chunk store. It returns
// tiers.ErrBadVersion if a writer has added a reference since the store was read.
func (c *Collector) sweep(
	ctx context.Context, store string, x *content, retained map[string]bool,
) (deleted int, err error) {
	keep, over := make(map[string]bool), []string(nil)
	for name, l := range x.lists {
		if retained[store+"/"+name] {
			delete(c.idle, store+"/"+name)
		} else if c.expired(store+"/"+name, l.chunks, x.known) {
			over = append(over, name)
			continue
		}
		keep[name] = true
		for _, p := range l.chunks {
			keep[hex.EncodeToString(p.Name[:])] = true
		}
	}
	for name := range x.known {
		if !keep[name] && name != manifest.TurnName && !strings.HasPrefix(name, manifest.ListPrefix) {
			over = append(over, name)
		}
	}
	if deleted, err = c.delete(ctx, store, over, x.turn); err != nil || len(keep) > 0 {
		return deleted, err
	}
	ops := []tiers.Op{
		checkTurn(store, x.turn), steps.Delete(store + "/" + manifest.TurnName), steps.Delete(store),
	}
	if err = c.do(ctx, ops); err == nil {
		deleted += 2
	}
	return deleted, err
}

// expired reports whether a chunk list has been unreferenced for long enough to be deleted. The
// wait restarts whenever the number of stored chunks changes, because a writer is still uploading.
func (c *Collector) expired(list string, chunks []manifest.Piece, known map[string]bool) bool {
	there := 0
	for _, p := range chunks {
		if known[hex.EncodeToString(p.Name[:])] {
			there++
		}
	}
	x, waits := c.idle[list]
	if !waits || there != x.there {
		c.idle[list] = idle{time.Now(), there}
		return false
	}
	return time.Since(x.since) >= Grace
}

// delete deletes the named children of a chunk store in order. It fails if a writer has since added
// a reference, which changes the version of the guard znode "turn".
func (c *Collector) delete(
	ctx context.Context, store string, names []string, turn int32,
) (deleted int, err error) {
	for some := range slices.Chunk(names, deleteBatchSize) {
		ops := []tiers.Op{checkTurn(store, turn)}
		for _, name := range some {
			ops = append(ops, steps.Delete(store+"/"+name))
		}
		if err := c.do(ctx, ops); err != nil {
			return deleted, err
		}
		for _, name := range some {
			delete(c.idle, store+"/"+name)
		}
		deleted += len(some)
	}
	return deleted, nil
}

func checkTurn(store string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheck, Path: store + "/" + manifest.TurnName, Version: version}
}
