package strong

import (
	"hash/crc32"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

// unsaved counts what a start would have to apply again: what was applied since the last snapshot.
// Raft takes snapshots by the number of entries, and an entry may carry one txn or thousands; here
// they are taken by what the replay would cost, held against what the snapshot does.
type replayTracker struct {
	mu    sync.Mutex
	all   replayCost // guarded by mu; of this start
	saved replayCost // guarded by mu; how much of it is in a snapshot
}

// effort is the cost of applying entries, or of writing and reading a state.
type replayCost struct {
	entries uint64
	bytes   uint64 // of the entries
	// 1 for each op or znode, 1 for each workBytes of data, and entryWork for each entry.
	work uint64
}

const (
	workBytes = 256
	entryWork = 5 // it is read from the log twice, and passes two of raft's goroutines
	// leastReplay is not worth a snapshot: it is applied in less than half a second.
	minReplayWork = 400_000
	// leastAtRest is not worth a snapshot of a member at rest either.
	minIdleReplayWork = 20_000
	// restingWork is what a member at rest applies in restFor at most.
	maxIdleWork = 200
	idlePeriod  = time.Second
	// leastTrailing is how many entries a snapshot leaves in the log in any case, for members that
	// lag.
	minTrailing = 64
)

// add counts an entry that was applied.
func (r *replayTracker) add(e *tree.Entry, size int) {
	work := entryWork + size/workBytes
	for i := range e.Batches {
		for j := range e.Batches[i].Txns {
			work += len(e.Batches[i].Txns[j].Ops)
		}
	}
	r.mu.Lock()
	r.all.entries++
	r.all.bytes += uint64(size)
	r.all.work += uint64(work)
	r.mu.Unlock()
}

// now returns all that was applied by this start.
func (r *replayTracker) total() replayCost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all
}

// save notes that a snapshot has what was applied then.
func (r *replayTracker) markSaved(then replayCost) {
	r.mu.Lock()
	r.saved = then
	r.mu.Unlock()
}

// left returns what no snapshot has yet.
func (r *replayTracker) sinceSnapshot() replayCost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return replayCost{
		r.all.entries - r.saved.entries, r.all.bytes - r.saved.bytes, r.all.work - r.saved.work,
	}
}

// worthSnapshot reports whether a replay is worth a snapshot of a state: when it costs half of
// that. At rest, when the cost of a snapshot holds up nobody, a sixteenth is enough: a start after
// a bulk load applies none of it again. Members that all apply the same do not all begin at once:
// the name adds up to a ninth.
func worthSnapshot(replay replayCost, state tree.Stats, name string, rests bool) bool {
	part, least := uint64(2), uint64(minReplayWork)
	if rests {
		part, least = 16, minIdleReplayWork
	}
	size := uint64(state.DataBytes+state.PastBytes) / workBytes
	limit := (uint64(state.Znodes) + size) / part
	limit += limit / 64 * staggerSlot(name)
	return replay.work > max(least, limit)
}

// turnOf spreads members by their names over eight turns.
func staggerSlot(name string) uint64 { return uint64(crc32.ChecksumIEEE([]byte(name)) % 8) }

// rest finds out whether a member does next to nothing.
type idleDetector struct {
	since time.Time
	work  uint64 // that was done by then
}

// looked says what was done by now, and tells whether that was next to nothing for so long.
func (r *idleDetector) observe(now time.Time, work uint64, long time.Duration) bool {
	if r.since.IsZero() || work-r.work > maxIdleWork {
		*r = idleDetector{now, work}
	}
	if now.Sub(r.since) < long {
		return false
	}
	*r = idleDetector{now, work}
	return true
}
