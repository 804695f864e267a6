package strong

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

const (
	// reclaimInterval is the minimum pause after a failed attempt to reclaim disk space. The pause
	// also lasts reclaimBackoff times as long as the attempt.
	reclaimInterval = time.Second
	reclaimBackoff  = 10
	// throttledRate is how fast the log may grow, in bytes per second, while it waits for a
	// snapshot. It is an eighth of the lowest supported disk throughput.
	throttledRate = 1 << 20
	// throttlePoll is how often a throttled append checks whether it may continue.
	throttlePoll = 10 * time.Millisecond
)

// reclaimer makes the log leave space for the next snapshot.
//
// Only a snapshot frees the space of the log, and it must be written beside the previous one. A log
// that takes the snapshot's space therefore stops all writes permanently. The rule is that the log
// may use the space that neither the next snapshot nor the reserve needs, and that the member takes
// the snapshot when half of that space is used. In the terms of diskUsage:
//
//	free < next + reserve + garbage   The member deletes older snapshots and compacts the log. If
//	                                  that is not enough, it takes a snapshot.
//	free < next + reserve             Appends are throttled until the snapshot has freed the log.
//
// For example, 76 MiB of data leave 215 MiB free on a disk of 300 MiB. With a reserve of 50 MiB,
// the log may use 89 MiB. The snapshot starts after 45 MiB of overwrites, and throttling after 89.
//
// Each member applies the rule to its own disk: the leader before it proposes an entry, and a
// follower before it accepts entries or a snapshot. The leader could not do it for the followers,
// because a burst is faster than their reports, and because it does not wait for a minority.
// Throttling is proportional to size, so deletes and session entries are hardly delayed. At a
// follower it delays only the request's own connection, and therefore no vote or heartbeat.
//
// The rule applies only while a snapshot fits and is worth its cost. A disk that is filled by live
// data or by other files causes neither snapshots nor throttling, and spaceMonitor rejects writes
// at the reserve. Conversely, a member that is about to free space does not report a shortage, so a
// snapshot can use the reserve without a rejected write or a leadership transfer.
//
// Appends never wait for a snapshot that cannot proceed. There are three such cases:
//
//   - A backup holds the tree. It is aborted when throttling would start, because its client can be
//     arbitrarily slow.
//   - A restore is in progress, which only a later log entry ends. The member reports the
//     snapshot's space as part of its reserve, so that it no longer counts toward the quorum that
//     client writes need; see spaceMonitor.
//   - The last attempt has failed, and the pause after it has not ended.
type reclaimer struct {
	*engine
	tree    *tree.Tree
	space   *spaceMonitor
	raftLog *disk.Log
	store   *disk.Snapshots
	applied *watermark
	unsaved *replayTracker
	backup  *backupState
	settle  func() // see Stores.awaitRemovals; may be nil

	wake    notify.Signal                // makes the snapshotter call reclaim
	latest  atomic.Pointer[snapshotSize] // of the latest snapshot; never nil
	trimmed atomic.Pointer[snapshotSize] // the value of latest at the last call of trim
	retryAt atomic.Pointer[time.Time]    // the end of the pause after a failure, or nil
	writing atomic.Bool                  // this member is taking a snapshot
	// written is how much of this member's new snapshot is on the disk. It counts until the
	// deletion of the files that the snapshot replaces begins.
	written atomic.Uint64
	waiting atomic.Int64 // total size of the throttled appends

	// Only reclaim uses these fields.
	verified string // ID of the last snapshot that was verified
	warned   bool   // the log has said that the snapshot does not fit
}

// usage returns the current estimates for this member's disk.
func (r *reclaimer) usage() diskUsage {
	return estimateUsage(
		r.space.measured(), r.latest.Load(), r.tree.Stats(), r.unsaved.sinceSnapshot(),
	)
}

// saved records a snapshot that this member has written or loaded.
func (r *reclaimer) saved(size int64, stats tree.Stats) {
	r.latest.Store(&snapshotSize{uint64(size), stats})
	r.retryAt.Store(nil)
	r.space.remeasure.Set()
}

// pausing reports whether a recent failure postpones the next attempt to reclaim space.
func (r *reclaimer) pausing() bool {
	at := r.retryAt.Load()
	return at != nil && time.Now().Before(*at)
}

// canFree reports whether the member is freeing space, or will try to if its disk is crowded.
func (r *reclaimer) canFree(u diskUsage) bool {
	untrimmed := r.trimmed.Load() != r.latest.Load()
	pending := untrimmed || u.reclaimable() && !r.tree.Staging()
	return r.writing.Load() || pending && !r.pausing()
}

// headroom returns how many bytes the log may grow before appends are throttled.
func (r *reclaimer) headroom(u diskUsage) uint64 {
	u.Free += r.written.Load()
	return u.Less(u.next + u.Reserve).Free
}

// postponed returns the space to keep for a snapshot that a restore prevents, or 0.
func (r *reclaimer) postponed(u diskUsage) uint64 {
	if u.reclaimable() && r.tree.Staging() {
		return u.next
	}
	return 0
}

// throttle must be called before size bytes are stored in the log, or in a snapshot from the
// leader. If they would take the space of the next snapshot, it waits until space has been
// reclaimed, but no longer than throttledRate requires. Raft's main loop must not call it, because
// a snapshot needs that loop to start.
//
// ahead is the size of the earlier entries that have passed throttle, but may not be stored yet.
func (r *reclaimer) throttle(size, ahead int) {
	growth := size + ahead
	if r.space.hasHeadroom(growth) {
		return
	}
	r.waiting.Add(int64(growth))
	defer r.waiting.Add(-int64(growth))

	end := time.Now().Add(time.Duration(float64(size) / throttledRate * float64(time.Second)))
	committed := r.commitIndex()
	for time.Now().Before(end) && !r.space.hasHeadroom(growth) {
		// The estimates omit entries that are not applied yet, such as the whole log after a start.
		u := r.usage()
		undecided := u.Free >= u.minNext && r.applied.load() < committed
		if !undecided && !r.canFree(u) {
			return
		}
		r.wake.Set()
		select {
		case <-time.After(min(throttlePoll, time.Until(end))):
		case <-r.ended:
			return
		}
	}
}

// reclaim frees space if the disk is crowded. Only the snapshotter's loop calls it.
func (r *reclaimer) reclaim() {
	if r.writing.Load() { // Raft's own timer has started a snapshot
		return
	}
	if r.pausing() || !r.crowded() {
		r.written.Store(0)
		return
	}

	begin := time.Now()
	latest := r.latest.Load()
	err := r.freeSpace()
	if err == nil || errors.Is(err, raft.ErrRaftShutdown) {
		return
	}
	r.log.Warn("failed to reclaim disk space; retrying", "dir", r.cfg.Dir, "err", err)
	if r.latest.Load() == latest { // otherwise a new snapshot may have removed the cause
		pause := max(reclaimInterval, reclaimBackoff*time.Since(begin))
		r.retryAt.Store(new(time.Now().Add(pause)))
	}
}

// crowded reports whether the disk is crowded once the throttled appends are stored.
func (r *reclaimer) crowded() bool {
	u := r.usage()
	u.Room = u.Less(uint64(r.waiting.Load()))
	return u.crowded()
}

// freeSpace deletes what the latest snapshot has replaced, and takes a new one if that is not
// enough.
func (r *reclaimer) freeSpace() error {
	if err := r.trim(); err != nil {
		return err
	}

	u := r.usage()
	stuck := u.Short() && u.worthwhile() && !u.fits()
	if stuck && !r.warned {
		r.log.Warn("cannot reclaim disk space, because a snapshot does not fit; enlarge the disk, remove other files from it, or delete znodes; on a route with a version history, also erase that with 'strata routes set PREFIX=TIER,history=none'",
			"dir", r.cfg.Dir, "free", u.Free, "needed", u.needed(), "reclaimable", u.garbage)
	}
	r.warned = stuck
	if !r.crowded() || !u.reclaimable() || r.tree.Staging() {
		return nil
	}
	if r.backup.requestRelease() {
		if !r.space.hasHeadroom(int(r.waiting.Load())) {
			r.backup.abort(fmt.Errorf(
				"%w: member %s has %v, and must take a snapshot to reclaim space: read the backup faster, or enlarge the disk",
				tiers.ErrNoSpace, r.cfg.Name, u.Room))
		}
		return nil
	}

	r.log.Info("taking a snapshot to reclaim disk space",
		"dir", r.cfg.Dir, "free", u.Free, "size", u.next, "reclaimable", u.garbage)
	if err := r.raft.Snapshot().Error(); err != nil {
		return err
	}
	return r.trim()
}

// trim deletes what the latest snapshot has replaced, and measures the result.
func (r *reclaimer) trim() error {
	// Throttled appends continue once trimmed is set, so that must follow the measurement.
	defer r.trimmed.Store(r.latest.Load())
	newest, err := r.verifyReplacement()
	r.written.Store(0) // before the deletions, whose space would otherwise count twice
	if newest != nil {
		err = r.dropObsolete(newest)
	}
	if err := errors.Join(err, r.remeasure()); err != nil {
		return err
	}

	// A replaced snapshot occupies the disk for as long as it is being sent. Without a budget for
	// the entries that follow it, its recipient needs another snapshot anyway.
	if r.usage().retentionBudget() > 0 {
		return nil
	}
	closed, err := r.store.CloseRemoved()
	if err != nil {
		return fmt.Errorf("abort the transfer of a replaced snapshot: %w", err)
	}
	if !closed {
		return nil
	}
	return r.remeasure()
}

// remeasure waits for pending deletions, and then measures the free space.
func (r *reclaimer) remeasure() error {
	return r.disk.Do(disk.OfRoom, false, func(*disk.Flight) error {
		if r.settle != nil {
			r.settle()
		}
		return r.space.measure()
	})
}

// verifyReplacement verifies and returns the newest snapshot, if it replaces other snapshots or log
// entries. Otherwise it returns nil.
func (r *reclaimer) verifyReplacement() (*raft.SnapshotMeta, error) {
	all, err := r.store.List()
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	if len(all) == 0 || all[0].Index > r.applied.load() {
		return nil, nil // a snapshot from the leader replaces nothing until it is installed
	}
	newest := all[0]
	first, err := r.raftLog.FirstIndex()
	if err != nil {
		return nil, fmt.Errorf("read the Raft log: %w", err)
	}
	if len(all) == 1 && (first == 0 || first >= newest.Index) {
		return nil, nil
	}
	if r.verified != newest.ID {
		if err := r.store.Check(newest.ID); err != nil {
			return nil, fmt.Errorf("verify snapshot %s: %w", newest.ID, err)
		}
		r.verified = newest.ID
	}
	return newest, nil
}

// dropObsolete removes the other snapshots, and the log entries that newest covers. Lagging members
// receive the snapshot instead of those entries.
func (r *reclaimer) dropObsolete(newest *raft.SnapshotMeta) error {
	r.store.Keep(1)
	first, firstErr := r.raftLog.FirstIndex()
	last, lastErr := r.raftLog.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	// Keep the last entry, because Raft requires the log not to be empty.
	if upTo := min(newest.Index, last-1); first > 0 && first <= upTo {
		if err := r.raftLog.DeleteRange(first, upTo); err != nil {
			return fmt.Errorf("compact the Raft log: %w", err)
		}
	}
	return nil
}

// checkSpace returns ErrNoSpace if a snapshot does not fit on the disk.
func (r *reclaimer) checkSpace() error {
	u := r.usage()
	if u.fits() {
		return nil
	}
	return fmt.Errorf("strong: take a snapshot: %w: need about %d MiB, but the disk has %v",
		tiers.ErrNoSpace, u.needed()>>20, u.Room)
}

// spaceGuardWriter counts the bytes of a snapshot, and aborts it before it fills the disk.
type spaceGuardWriter struct {
	w io.Writer
	r *reclaimer
	n int64
}

func (g *spaceGuardWriter) Write(b []byte) (int, error) {
	if free, _, err := g.r.cfg.Space(); err == nil {
		room := g.r.space.measured()
		room.Free = free
		if room.Less(uint64(len(b))).Free < room.Reserve/16 {
			return 0, fmt.Errorf("%w: the disk has %v", tiers.ErrNoSpace, room)
		}
	}
	n, err := g.w.Write(b)
	g.n += int64(n)
	g.r.written.Store(uint64(g.n))
	return n, err
}
