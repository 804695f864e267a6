package strong

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

const (
	// roomEvery is how long what was removed may take to become free.
	reclaimInterval = time.Second
	// znodeBytes is about what a znode takes in a snapshot, besides its data.
	znodeBytes = 128
	// snapshotWait is how often a backup looks whether raft's own snapshot has ended: there is one
	// at a time.
	snapshotWait = 50 * time.Millisecond
)

// snapshotter takes this member's snapshots: when a start would have much to apply again, and to
// make room on a nearly full disk.
type snapshotter struct {
	*engine
	tree    *tree.Tree
	space   *spaceMonitor
	raftLog *disk.Log
	store   *disk.Snapshots
	unsaved replayTracker // what no snapshot has
	backup  backupState   // the backup that holds the tree, if any
}

// makeRoom frees what a nearly full disk has of the past: deletes free nothing before there is a
// snapshot without what was deleted, and the log that holds it is cut. What is needed for that
// comes first: the snapshot before the last one, and the log that led to the last one; a member
// that lags gets that instead. left is what no snapshot has.
func (s *snapshotter) reclaimSpace(left replayCost) {
	all, err := s.store.List()
	if err != nil {
		s.log.Warn("no room is made: the snapshots can't be listed", "dir", s.cfg.Dir, "err", err)
		return
	}
	if s.store.Receives() {
		return
	}
	if len(all) > 0 {
		if err := s.dropObsolete(all); err != nil {
			s.log.Warn(
				"could not remove what the last snapshot replaces", "dir", s.cfg.Dir, "err", err,
			)
			return
		}
	}
	room, state := s.space.free.Now(), stateBytes(s.tree.Stats())
	past := left.bytes
	if len(all) > 0 {
		past += uint64(all[0].Size)
	}
	if past < state+state/8+room.Reserve/4 || room.Free < state+state/16+room.Reserve/8 {
		return // it would not be worth it, or there is no room for it yet
	}
	s.log.Info(
		"takes a snapshot to make room", "dir", s.cfg.Dir, "free", room.Free, "state", state,
		"past", past,
	)
	s.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 1 })
	s.space.reclaiming.Store(true)
	defer s.space.reclaiming.Store(false)
	if err := s.raft.Snapshot().Error(); err != nil {
		s.log.Warn("no snapshot was taken to make room", "dir", s.cfg.Dir, "err", err)
	}
}

// stateBytes returns about how many bytes a snapshot takes.
func stateBytes(s tree.Stats) uint64 { return uint64(s.DataBytes) + znodeBytes*uint64(s.Znodes) }

// hasRoom returns why no snapshot may be taken; nil: one may. Only a snapshot that makes room may
// use the reserve of the disk.
func (s *snapshotter) checkSpace() error {
	room, state := s.space.free.Now(), stateBytes(s.tree.Stats())
	if room.Reserve == 0 || s.space.reclaiming.Load() || room.Free >= state+room.Reserve {
		return nil
	}
	return fmt.Errorf(
		"strong: take a snapshot: %w: it takes about %d MiB, and there are %v", tiers.ErrNoSpace,
		state>>20, room,
	)
}

// sparing ends a snapshot that would take the last of the disk.
type spaceGuardWriter struct {
	w     io.Writer
	space *spaceMonitor
}

func (s spaceGuardWriter) Write(b []byte) (int, error) {
	if err := s.space.free.Measure(); err == nil {
		if room := s.space.free.Now().Less(uint64(len(b))); room.Free < room.Reserve/16 {
			return 0, fmt.Errorf("%w: there are %v", tiers.ErrNoSpace, room)
		}
	}
	return s.w.Write(b)
}

// dropPast removes the log up to the newest snapshot, and the other snapshots, once it has read
// that one.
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
	// Raft has a last entry always.
	if upTo := min(newest.Index, last-1); first > 0 && first <= upTo {
		if err := s.raftLog.DeleteRange(first, upTo); err != nil {
			return fmt.Errorf("cut the log: %w", err)
		}
	}
	return nil
}

// soon takes a snapshot of the tree as soon as there is no other.
func (s *snapshotter) snapshotWhenFree(ctx context.Context) (*tree.Snapshot, error) {
	for {
		taken, err := s.tree.Snapshot()
		if !errors.Is(err, tree.ErrSnapshotting) {
			return taken, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(context.Cause(ctx), err)
		case <-time.After(snapshotWait):
		}
	}
}

// run takes the snapshots, until ctx ends.
func (s *snapshotter) run(ctx context.Context) {
	most := s.raft.ReloadableConfig().TrailingLogs
	tick := time.NewTicker(s.cfg.Heartbeat)
	defer tick.Stop()
	var (
		next     time.Time // not before
		looked   time.Time // when room was made last
		trailing uint64    // entries that the log keeps behind a snapshot
		calm     idleDetector
		// Members that rest together do not all begin at once.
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
		rests := calm.observe(now, s.unsaved.total().work, restTime)
		if now.Before(next) ||
			!s.store.Needed() && !worthSnapshot(left, s.tree.Stats(), s.cfg.Name, rests) {
			continue
		}
		if s.backup.requestRelease() {
			continue
		}
		// For members that lag the log keeps as much again, but not what would be read at each
		// start for nothing. A snapshot at rest has little behind it, and leaves what the one
		// before has left.
		if !rests || left.entries > trailing {
			trailing = min(most, max(minTrailing, left.entries))
		}
		s.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing })
		if err := s.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
			next = time.Now().Add(s.raft.ReloadableConfig().SnapshotInterval)
			s.log.Warn("no snapshot was taken: a start would take longer", "err", err)
			continue
		}
	}
}

// streaming tracks the backup that reads the tree, if any: meanwhile the member can take no
// snapshot of its own.
type backupState struct {
	holds  atomic.Bool
	wanted atomic.Bool // a snapshot is due: the backup shall let go of the tree
}

// awaited tells the backup under way that a snapshot is due; false: there is no backup.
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
