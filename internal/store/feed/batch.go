package feed

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

// batchBytes is the approximate size limit of a batch. A larger znode is sent in a batch by itself.
const batchBytes = 256 << 10

// checkpoint describes the state that a reader's cache has after a Complete batch: its position in
// the commit order, its expected checksum and how fresh it is.
type checkpoint struct {
	at       tiers.Position
	sum      uint64
	whole    bool
	fresh    time.Time
	progress tiers.Progress
}

// splitBatches splits changes into one or more batches of limited size. If end is not nil, the last
// batch is marked Complete and carries it.
func splitBatches(changes []tiers.Change, end *checkpoint) (bs []*tiers.Batch) {
	for {
		n, size := 0, 0
		for n < len(changes) && (n == 0 || size+sizeOf(&changes[n]) <= batchBytes) {
			size += sizeOf(&changes[n])
			n++
		}
		b := &tiers.Batch{Changes: changes[:n:n]}
		bs = append(bs, b)
		if changes = changes[n:]; len(changes) > 0 {
			continue
		}
		if end != nil {
			b.Complete, b.At, b.Sum = true, end.at, end.sum
			b.Whole, b.Fresh, b.Progress = end.whole, end.fresh, end.progress
		}
		return bs
	}
}

// sizeOf estimates the memory used by a change. An encoded batch repeats the ACL of each.
func sizeOf(c *tiers.Change) int { return len(c.Path) + len(c.Data) + acltable.Size(c.ACL) + 150 }

// step is one update that is published to the readers of a subtree: all changes since the previous
// update. Once published, it is immutable except for its cache.
type step struct {
	changes []tiers.Change
	was, is []*aclClass // ACL class before and after each change; nil if absent
	at      uint64
	end     checkpoint
	size    int
	// public is true if every znode in the stream is visible to all readers. Otherwise hidden
	// holds, for each viewer, the count and checksum of the znodes that it cannot see.
	public bool
	hidden map[*viewer]tally

	mu    sync.Mutex
	cache map[string][]*tiers.Batch // batches by visibility pattern; guarded by mu
}

// batches returns the changes in this update that the readers of viewer e may see, split into
// batches. It returns nil if all the changes are hidden from them. An update without changes yields
// one empty batch, which confirms the position. Readers who see the same changes share the result.
func (st *step) batches(e *viewer) []*tiers.Batch {
	end, key := st.end, ""
	end.whole = true
	if !st.public {
		unseen := st.hidden[e]
		end.sum, end.whole = end.sum-unseen.sum, unseen.znodes == 0
		sights := binary.BigEndian.AppendUint64(make([]byte, 0, 16+len(st.is)), end.sum)
		sights = binary.AppendVarint(sights, int64(unseen.znodes))
		for i := range st.is {
			sights = append(sights,
				byte(st.was[i].visibility(e.caller))<<4|byte(st.is[i].visibility(e.caller)))
		}
		key = string(sights)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if bs, ok := st.cache[key]; ok {
		return bs
	}
	if st.cache == nil {
		st.cache = make(map[string][]*tiers.Batch)
	}
	changes := st.changes
	if !st.public {
		changes = st.visibleChanges(e)
	}
	if len(changes) > 0 || len(st.changes) == 0 {
		st.cache[key] = splitBatches(changes, &end)
	} else {
		st.cache[key] = nil
	}
	return st.cache[key]
}

// visibleChanges returns the changes in this update that the readers of viewer e may see. A znode
// that they may no longer read is reported as deleted.
func (st *step) visibleChanges(e *viewer) (changes []tiers.Change) {
	for i := range st.changes {
		c := &st.changes[i]
		if s := st.is[i].visibility(e.caller); s != hidden {
			changes = append(changes, st.is[i].redact(*c, s))
		} else if st.was[i].visibility(e.caller) != hidden {
			changes = append(changes, tiers.Change{Path: c.Path, Deleted: true})
		}
	}
	return changes
}
