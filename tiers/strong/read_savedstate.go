package strong

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// savedTimeInterval is how far the freshness must advance before the savedTime is written again.
// After a crash, the member overstates its staleness by about this much at most.
const savedTimeInterval = 10 * time.Second

// savedState lets a member serve readonly routes after a restart without a quorum.
//
// Raft does not store its commit index, so a restarted member has only its last snapshot until a
// leader contacts it. Two records in the stable store replace that leader:
//
//   - The applied index, which indexRecorder saves. Entries up to it are committed, so the member
//     replays them immediately. The result is the same as a snapshot at that index.
//   - The savedTime, from which staleness counts. Only a member that has caught up writes it, so no
//     number of restarts makes an old tree look recent.
//
// The member serves this state once it has replayed it, and has then had no leader for
// Config.Patience. A restart beside a quorum therefore exposes no older value. If a leader appears
// later, the tree only advances, so the member keeps serving with the same savedTime.
//
// The member has still not caught up. Readiness, sessions, read-only mode and revertGuard depend
// on freshness, which ignores the saved state. Package sideband decides which readers see it.
type savedState struct {
	t         *Tier
	committed uint64     // the applied index before the restart
	loaded    *savedTime // nil if the previous runs have saved none
	loadedAt  time.Time  // loaded.At on the monotonic clock
	served    atomic.Bool

	// storedAt is the time in the stable store, or zero if it has none. Only indexRecorder uses it.
	storedAt time.Time
}

// savedTime states that the log up to Index contains every write that was committed before At.
type savedTime struct {
	_msgpack struct{} `msgpack:",as_array"`
	Index    uint64
	At       sleepclock.Moment
}

// loadSavedState treats an unreadable savedTime as missing, so that the member waits for a quorum.
func loadSavedState(t *Tier) *savedState {
	s := &savedState{t: t, committed: t.stores.recordedIndex()}
	var loaded savedTime
	if b, err := t.stores.Stable.Get(storage.SavedTimeKey); err == nil && wire.Unmarshal(b, &loaded) == nil {
		s.loaded = &loaded
		s.loadedAt = time.Now().Add(-s.now().Since(loaded.At))
		s.storedAt = s.loadedAt
	}
	return s
}

func (s *savedState) now() sleepclock.Moment { return sleepclock.Now(s.t.cfg.Clock()) }

// run replays the log, and then waits for the time to serve it. It returns when the member serves
// the saved state or has caught up, or when ctx is canceled.
func (s *savedState) run(ctx context.Context) {
	t := s.t
	leaderless := silenceTimer{every: t.cfg.Patience / 50, last: time.Now()}
	var requested uint64 // the term of the last request to replay
	for t.fresh.at.Load() == nil {
		e := t.epoch()
		hasLeader, replaying := e.leader != "", t.applied.load() < s.committed
		if replaying && !hasLeader && e.term != requested && t.commitIndex() < s.committed {
			requested = e.term
			s.replay(ctx, e.term)
		}

		usable := s.loaded != nil && t.applied.load() >= s.loaded.Index
		if leaderless.tick(time.Now(), hasLeader || replaying) >= t.cfg.Patience && usable {
			s.served.Store(true)
			if asOf, phase := t.SavedState(); phase == sideband.SavedServed {
				t.log.Warn("no leader since this member started: serving readonly routes from its saved state",
					"staleness", time.Since(asOf).Round(time.Second), "zxid", t.tree.Zxid())
			}
			return
		}
		if retry.Sleep(ctx, leaderless.every) != nil {
			return
		}
	}
}

// replay gives Raft the commit index, in a request that names no leader. Raft ignores the request
// if its term has just increased, so run repeats it in each term. Raft's own option
// RestoreCommittedLogs is unsafe; see docs/internals/upstream-workarounds.md.
func (s *savedState) replay(ctx context.Context, term uint64) {
	t := s.t
	lastTerm, _ := t.rpcFilter.termOf(s.committed) // Raft rejects a wrong term
	// The injection fails only during the shutdown.
	_ = t.elections.inject(ctx, &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, Term: term,
		PrevLogEntry: s.committed, PrevLogTerm: lastTerm, LeaderCommitIndex: s.committed,
	})
}

// SavedState describes the tree of a member that has not caught up since its restart. Only package
// readonly and the assembly of a member use it.
func (t *Tier) SavedState() (asOf time.Time, phase sideband.SavedStatePhase) {
	s := t.saved
	self, _ := t.tree.Member(t.self.number.Load())
	switch {
	case t.removed.Load(), self.Rank == RankRemoved, t.diverged() != nil, t.disk.Damage() != nil:
		return time.Time{}, sideband.SavedUnusable
	case t.applied.load() < s.committed:
		return time.Time{}, sideband.SavedReplaying
	case !s.served.Load():
		return time.Time{}, sideband.SavedWithheld
	}
	// The first age includes system sleep and a later correction of the wall clock. The second
	// keeps growing if that clock is set back.
	return time.Now().Add(-max(s.now().Since(s.loaded.At), time.Since(s.loadedAt))), sideband.SavedServed
}

// update returns the new content of the stored savedTime, or false if it needs no write. The log up
// to index contains every write before at, which is nil if the member has not caught up.
//
// A removed member erases the record, because a restart makes it forget its removal.
func (s *savedState) update(at *time.Time, index uint64, minGain time.Duration) ([]byte, bool) {
	if s.t.removed.Load() {
		stored := !s.storedAt.IsZero()
		s.storedAt = time.Time{}
		return nil, stored
	}
	if at == nil || at.Sub(s.storedAt) <= minGain {
		return nil, false
	}
	s.storedAt = *at
	b, err := wire.Marshal(&savedTime{Index: index, At: s.now().Before(time.Since(*at))})
	return b, err == nil
}
