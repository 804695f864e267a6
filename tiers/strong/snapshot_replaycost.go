package strong

import (
	"hash/crc32"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
)

// replayTracker estimates the cost of replaying the entries applied since the last snapshot.
// hashicorp/raft triggers snapshots by entry count, but an entry can hold one transaction or
// thousands. This package instead compares the replay cost with the cost of a snapshot.
type replayTracker struct {
	mu    sync.Mutex
	all   replayCost // all entries applied since startup; guarded by mu
	saved replayCost // the part of the total that a snapshot covers; guarded by mu
}

// replayCost measures the cost of applying a sequence of log entries.
type replayCost struct {
	entries uint64
	bytes   uint64 // total size of the entries
	// work estimates the CPU cost of replay: one unit per op, one per workBytes of data, and
	// entryWork units per log entry. One unit is also about the cost of one znode in a snapshot.
	work uint64
}

const (
	workBytes = 256
	entryWork = 5 // replay reads an entry twice and passes it through two goroutines
	// minReplayWork is the replay cost below which no snapshot is taken. It takes less than half a
	// second to replay.
	minReplayWork = 400_000
	// minIdleReplayWork is the replay cost below which even an idle member takes no snapshot.
	minIdleReplayWork = 20_000
	// maxIdleWork is the highest replay cost of the entries that a member may apply per idlePeriod
	// and still count as idle.
	maxIdleWork = 200
	idlePeriod  = time.Second
	// minTrailing is the minimum number of entries that log compaction retains for lagging members.
	minTrailing = 64
)

// add adds an applied log entry to the estimated cost of replaying the log after a restart.
func (r *replayTracker) add(e *tree.Entry, size int) {
	work := entryWork + size/workBytes
	if e.Graft != nil {
		work += len(e.Graft.Znodes)
	}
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

// total returns the estimated cost of replaying all log entries applied since startup.
func (r *replayTracker) total() replayCost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all
}

// markSaved records that a snapshot has been written, so that its entries no longer count toward
// the replay cost. The argument is the result of total when the snapshot was taken.
func (r *replayTracker) markSaved(then replayCost) {
	r.mu.Lock()
	r.saved = then
	r.mu.Unlock()
}

// sinceSnapshot returns the estimated cost of replaying the log entries that no snapshot covers
// yet.
func (r *replayTracker) sinceSnapshot() replayCost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return replayCost{
		r.all.entries - r.saved.entries, r.all.bytes - r.saved.bytes, r.all.work - r.saved.work,
	}
}

// worthSnapshot reports whether replaying the log would cost more than half as much as a snapshot.
// On an idle member, a snapshot delays no clients, so the threshold is a sixteenth.
//
// The threshold grows by up to a ninth depending on the member's name, so that members do not all
// take snapshots at the same time.
func worthSnapshot(replay replayCost, state tree.Stats, name string, rests bool) bool {
	part, minWork := uint64(2), uint64(minReplayWork)
	if rests {
		part, minWork = 16, minIdleReplayWork
	}
	size := uint64(state.DataBytes+state.PastBytes) / workBytes
	limit := (uint64(state.Znodes) + size) / part
	limit += limit / 64 * staggerSlot(name)
	return replay.work > max(minWork, limit)
}

// staggerSlot hashes a member name to one of eight slots, which staggers the members' snapshots.
func staggerSlot(name string) uint64 { return uint64(crc32.ChecksumIEEE([]byte(name)) % 8) }

// idleDetector detects when a member applies almost no writes.
type idleDetector struct {
	since time.Time
	work  uint64 // total work that had been applied when the idle period began
}

// observe takes the total work applied so far, and reports whether the member has applied almost no
// writes for the given duration. A true result starts a new period.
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
