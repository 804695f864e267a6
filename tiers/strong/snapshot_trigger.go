package strong

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

const (
	// reclaimInterval is the minimum time between two attempts to reclaim disk space. Deleted files
	// can take that long to show up as free space.
	reclaimInterval = time.Second
	// znodeBytes is the approximate size of a znode in a snapshot, excluding its data.
	znodeBytes = 128
	// minRetention is the retention budget in bytes for a small tree.
	minRetention = 256 << 20
	// snapshotWait is how often a backup checks whether the current Raft snapshot has finished. The
	// tree supports only one snapshot at a time.
	snapshotWait = 50 * time.Millisecond
)

// snapshotter triggers Raft snapshots. It takes one when replaying the log at startup would become
// expensive, and to reclaim space on a nearly full disk.
type snapshotter struct {
	*engine
	tree    *tree.Tree
	space   *spaceMonitor
	memory  *memoryMonitor
	raftLog *disk.Log
	store   *disk.Snapshots
	applied *watermark
	unsaved replayTracker // cost of the entries applied since the last snapshot
	backup  backupState   // state of the backup in progress, if any
}

// reclaimSpace frees space on a nearly full disk. Deleting znodes frees nothing until a new
// snapshot is written and the log is compacted. To make space for that snapshot, reclaimSpace first
// removes older snapshots and the log entries that the latest snapshot covers; lagging members then
// receive the snapshot instead. The argument describes the entries applied since the latest
// snapshot.
func (s *snapshotter) reclaimSpace(left replayCost) {
	all, err := s.store.List()
	if err != nil {
		s.log.Warn("cannot reclaim disk space: failed to list snapshots",
			"dir", s.cfg.Dir, "err", err)
		return
	}
	if len(all) > 0 && all[0].Index > s.applied.load() {
		return // the newest snapshot is from the leader, and is not installed yet
	}
	if len(all) > 0 {
		if err := s.dropObsolete(all); err != nil {
			s.log.Warn(
				"failed to remove old snapshots and log entries", "dir", s.cfg.Dir, "err", err,
			)
			return
		}
	}
	if left.entries == 0 {
		return // a new snapshot would equal the latest, even if that exceeds the estimate below
	}

	room, stats := s.space.free.Now(), s.tree.Stats()
	state, past := stateBytes(stats), left.bytes
	if len(all) > 0 {
		past += uint64(all[0].Size)
	}
	if past < state+state/8+uint64(stats.PastBytes)+room.Reserve/4 {
		return // a new snapshot, which has the version histories too, would free too little
	}
	if room.Free < state+state/16+room.Reserve/8 {
		return // it does not fit yet
	}
	s.log.Info(
		"taking a snapshot to reclaim disk space",
		"dir", s.cfg.Dir, "free", room.Free, "state", state,
		"past", past,
	)
	s.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 1 })
	s.space.reclaiming.Store(true)
	defer s.space.reclaiming.Store(false)
	if err := s.raft.Snapshot().Error(); err != nil {
		s.log.Warn("failed to take a snapshot to reclaim space", "dir", s.cfg.Dir, "err", err)
	}
}

// retentionBudget returns how many bytes of log the leader may keep for followers that are catching
// up. A follower whose link is faster than the write rate needs less log than the size of its
// snapshot, so twice that size suffices. The log never takes the space of the reserve or of the
// next snapshot.
func (s *snapshotter) retentionBudget() uint64 {
	room, stats := s.space.free.Now(), s.tree.Stats()
	state := stateBytes(stats) + uint64(stats.PastBytes)
	budget := max(minRetention, 2*state)
	if room.Reserve == 0 { // free space is not monitored
		return budget
	}
	return min(budget, room.Less(room.Reserve+state).Free)
}

// stateBytes estimates the size in bytes of a snapshot of the tree, without the version histories.
// Only their size in memory is known, which can be several times larger. It must not prevent a
// snapshot that would fit, and spaceGuardWriter stops one that does not.
func stateBytes(s tree.Stats) uint64 { return uint64(s.DataBytes) + znodeBytes*uint64(s.Znodes) }

// checkSpace returns ErrNoSpace if a snapshot would leave less than Config.DiskReserve free. A
// snapshot that is taken to reclaim disk space is exempt.
func (s *snapshotter) checkSpace() error {
	room, state := s.space.free.Now(), stateBytes(s.tree.Stats())
	if room.Reserve == 0 || s.space.reclaiming.Load() || room.Free >= state+room.Reserve {
		return nil
	}
	return fmt.Errorf(
		"strong: take a snapshot: %w: need about %d MiB, but the disk has %v",
		tiers.ErrNoSpace, state>>20, room,
	)
}

// spaceGuardWriter aborts a snapshot write before it fills the disk completely.
type spaceGuardWriter struct {
	w     io.Writer
	space *spaceMonitor
}

func (s spaceGuardWriter) Write(b []byte) (int, error) {
	if err := s.space.free.Measure(); err == nil {
		if room := s.space.free.Now().Less(uint64(len(b))); room.Free < room.Reserve/16 {
			return 0, fmt.Errorf("%w: the disk has %v", tiers.ErrNoSpace, room)
		}
	}
	return s.w.Write(b)
}

// dropObsolete verifies the newest snapshot and then removes all other snapshots and the log
// entries that it covers.
func (s *snapshotter) dropObsolete(all []*raft.SnapshotMeta) error {
	newest := all[0]
	first, err := s.raftLog.FirstIndex()
	if err != nil {
		return err
	}
	if len(all) == 1 && (first == 0 || first >= newest.Index) {
		return nil
	}
	if err := s.store.Check(newest.ID); err != nil {
		return err
	}
	s.store.Keep(1)
	last, err := s.raftLog.LastIndex()
	if err != nil {
		return err
	}
	// Keep the last entry, because Raft requires the log not to be empty.
	if upTo := min(newest.Index, last-1); first > 0 && first <= upTo {
		if err := s.raftLog.DeleteRange(first, upTo); err != nil {
			return fmt.Errorf("compact the Raft log: %w", err)
		}
	}
	return nil
}

// snapshotWhenFree captures a snapshot of the tree, after waiting for any other snapshot to be
// released.
func (s *snapshotter) snapshotWhenFree(ctx context.Context) (*tree.Snapshot, error) {
	for {
		taken, err := s.tree.Snapshot()
		if !errors.Is(err, tree.ErrSnapshotting) {
			return taken, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctxerr.Of(ctx), err)
		case <-time.After(snapshotWait):
		}
	}
}

// run takes snapshots as they become due, until ctx is canceled.
func (s *snapshotter) run(ctx context.Context) {
	maxTrailing := s.raft.ReloadableConfig().TrailingLogs
	tick := align.NewTicker(s.cfg.Heartbeat)
	defer tick.Stop()
	var (
		next     time.Time // earliest retry after a failed snapshot
		looked   time.Time // time of the last attempt to reclaim space
		trailing uint64    // number of entries to retain before a snapshot
		idleness idleDetector
		// Stagger the idle period so that members do not all take snapshots at the same time.
		restTime = idlePeriod + idlePeriod/4*time.Duration(staggerSlot(s.cfg.Name))
	)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now, left := time.Now(), s.unsaved.sinceSnapshot()
		if now.After(looked.Add(reclaimInterval)) && s.space.free.Now().Short() {
			looked = now
			s.reclaimSpace(left)
			continue
		}
		rests := idleness.observe(now, s.unsaved.total().work, restTime)
		if now.Before(next) || !s.store.Needed() && !s.memory.replayTooLarge(left) &&
			!worthSnapshot(left, s.tree.Stats(), s.cfg.Name, rests) {
			continue
		}
		// A snapshot would fail during a restore, and the retry would come long after its end.
		if s.tree.Staging() || s.backup.requestRelease() {
			continue
		}
		// Set how many log entries compaction retains for lagging members: as many as were applied
		// since the last snapshot, but no more, because startup reads them all. A snapshot taken
		// while the member is idle covers few entries, so it never lowers that number.
		if !rests || left.entries > trailing {
			trailing = min(maxTrailing, max(minTrailing, left.entries))
		}
		s.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing })
		if err := s.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
			next = time.Now().Add(s.raft.ReloadableConfig().SnapshotInterval)
			s.log.Warn("snapshot failed; the next startup will take longer", "err", err)
			continue
		}
	}
}

// backupState tracks whether a backup holds the tree's snapshot. While it does, the member cannot
// take a Raft snapshot.
type backupState struct {
	holds  atomic.Bool
	wanted atomic.Bool // a Raft snapshot is due, so the backup should finish quickly
}

// requestRelease tells a running backup that a Raft snapshot is due. It returns false if no backup
// is running.
func (s *backupState) requestRelease() bool {
	if !s.holds.Load() {
		return false
	}
	s.wanted.Store(true)
	return true
}

func (s *backupState) begin() {
	s.wanted.Store(false)
	s.holds.Store(true)
}

func (s *backupState) end() { s.holds.Store(false) }
