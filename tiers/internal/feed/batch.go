package feed

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// batchBytes is about how much a batch has; a znode that is larger has one of its own.
const batchBytes = 256 << 10

// point is what a Complete batch says of the copy.
type checkpoint struct {
	at    tiers.Position
	sum   uint64
	whole bool
	fresh time.Time
}

// cut makes batches of changes, at least one. With an end, the last one is Complete.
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
			b.Whole, b.Fresh = end.whole, end.fresh
		}
		return bs
	}
}

// sizeOf is about how much memory a change takes.
func sizeOf(c *tiers.Change) int { return len(c.Path) + len(c.Data) + 150 }

// step leads a stream from one position to a later one. Only cuts changes.
type step struct {
	changes []tiers.Change
	was, is []*aclClass // of each change, before and after; nil: there was none
	at      uint64
	end     checkpoint
	size    int
	// public: everybody sees all of the stream. Otherwise unseen sums up what some don't.
	public bool
	hidden map[*viewer]tally

	mu    sync.Mutex
	cache map[string][]*tiers.Batch // by what is seen; guarded by mu
}

// batches returns the step as e sees it; those who see the same get the same. None: there is
// nothing to tell.
func (st *step) batches(e *viewer) []*tiers.Batch {
	end, key := st.end, ""
	end.whole = true
	if !st.public {
		unseen := st.hidden[e]
		end.sum, end.whole = end.sum-unseen.sum, unseen.znodes == 0
		sights := binary.BigEndian.AppendUint64(make([]byte, 0, 16+len(st.is)), end.sum)
		sights = binary.AppendVarint(sights, int64(unseen.znodes))
		for i := range st.is {
			sights = append(sights, byte(st.was[i].visibility(e.caller))<<4|byte(st.is[i].visibility(e.caller)))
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

// seen returns the changes as e sees them: what it no longer sees has gone.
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
