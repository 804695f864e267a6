//go:build long

package strong

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// flaw is a bug that TestInjectedBugsAreDetected injects to show that the fault checks detect it.
type flaw uint8

const (
	flawNone                flaw = iota
	flawNoRound                  // a leader serves reads without confirming its term with a quorum
	flawNoWait                   // a member serves reads before it has applied the read index
	flawEarlyAck                 // a write is acknowledged when it is sent to the leader
	flawExpireWithoutQuorum      // a leader expires sessions without consulting a quorum
	// Only the leader records heartbeats, and the next leader grants no grace period.
	flawLeaderOnlyHeartbeats
	flawWallClock           // sessions are timed by the wall clock
	flawNeverExpire         // no session expires
	flawOvertake            // a read does not wait for its session's earlier write
	flawReorder             // a session's transaction may overtake the previous one
	flawShortLog            // a member starts with a log whose tail was lost
	flawForgetVote          // term and vote are kept in memory only
	flawOldVoters           // renewals remain valid after the voters change
	flawUnwritten           // a membership change that was not stored is not rolled back
	flawSendCorruptSnapshot // snapshots are sent without verification
	flawSendCorruptEntry    // entries are sent without verification
	// The unsynced log tail of a killed process is treated as durable. See simdisk.Trust.
	flawTrustTail
	flawRepeat // see tree.Flaw for this and the following flaws
	flawGap    // also acknowledges the skipped transactions
	flawOrphan
	flawForgetZxid
	flawRestoreEvent
	flawSessionEvent
	flawLeakySnapshot
	flawForgetPast
	flaws // the number of flaws
)

// inject adds the bug to the member that c configures.
func (f flaw) inject(c *Config) {
	switch f {
	case flawShortLog:
		wrapStable(c, func(s raft.StableStore) raft.StableStore { return noHighWaterStore{s} })
	case flawForgetVote:
		wrapStable(c, func(s raft.StableStore) raft.StableStore {
			return &volatileVoteStore{StableStore: s, memory: raft.NewInmemStore()}
		})
	default:
		c.bugs.plant = f.change
	}
}

// change replaces parts of the tier with faulty versions.
func (f flaw) change(t *Tier) {
	if f == flawExpireWithoutQuorum || f == flawLeaderOnlyHeartbeats || f == flawOldVoters {
		// The grace period after an election would hide the bug.
		t.expiry.timeoutStart = func(seen time.Time) time.Time { return seen }
	}
	switch f {
	case flawNoRound:
		t.readIndex.confirmTerm = func(context.Context, <-chan struct{}, uint64) error { return nil }
	case flawNoWait:
		t.rounds.applied = new(watermark)
		t.rounds.applied.advance(math.MaxUint64)
	case flawEarlyAck:
		t.enqueue = func(
			txn tiers.Txn, size int, acls tree.ACLCost, now time.Time, from tree.Origin,
		) *tiers.Pending {
			p := t.outbox.Add(txn, size, acls, now, from)
			ackEarly(t.tree, &txn, p)
			return p
		}
	case flawExpireWithoutQuorum:
		t.expiry.confirm = func(context.Context, []tree.SessionInfo) error { return nil }
	case flawLeaderOnlyHeartbeats:
		t.heartbeats.record = func(b []heartbeat, now time.Time, term uint64) []tiers.SessionID {
			if term == 0 {
				return nil
			}
			return t.heartbeats.times.observeBatch(b, now, term)
		}
	case flawWallClock:
		t.expiry.clock = t.cfg.Clock
	case flawNeverExpire:
		t.expiry.confirm = func(context.Context, []tree.SessionInfo) error { return errNoLeader }
	case flawOvertake:
		t.placeOf = func(*tiers.Pending, tiers.SessionID) (uint64, bool) { return 0, false }
	case flawReorder:
		t.enqueue = func(
			txn tiers.Txn, size int, acls tree.ACLCost, now time.Time, from tree.Origin,
		) *tiers.Pending {
			p := t.outbox.Add(txn, size, acls, now, from)
			t.outbox.SwapLast()
			return p
		}
	case flawOldVoters:
		t.configured = func(uint64, raft.Configuration) {}
	case flawUnwritten:
		t.members.confirm = func(raft.Server) error { return nil }
	case flawSendCorruptSnapshot:
		t.checkSnapshot = nil
	case flawSendCorruptEntry:
		t.checkEntry = func([]byte) error { return nil }
	case flawRepeat:
		t.tree.Plant(tree.FlawRepeat)
		t.sequenceOf = func(n, last uint64, _ bool) sequence {
			if n > last+1 {
				return isGap
			}
			return inOrder
		}
	case flawGap:
		t.tree.Plant(tree.FlawGap)
		t.sequenceOf = func(n, last uint64, same bool) sequence {
			if n <= last && same {
				return isRepeat
			}
			before := t.outbox.Before(n + 1)
			if len(before) == 0 { // the tier is closing
				return inOrder
			}
			before[len(before)-1].Then(func(r tiers.Receipt, _ error) {
				if len(r.Results) == 0 {
					r.Results = make([]tiers.Result, 1)
				}
				for _, p := range before { // acknowledge the skipped transactions
					p.Complete(r, nil)
				}
			})
			return inOrder
		}
	case flawOrphan:
		t.tree.Plant(tree.FlawOrphan)
	case flawForgetZxid:
		t.tree.Plant(tree.FlawForgetZxid)
	case flawRestoreEvent:
		t.tree.Plant(tree.FlawRestoreEvent)
	case flawSessionEvent:
		t.tree.Plant(tree.FlawSessionEvent)
	case flawLeakySnapshot:
		t.tree.Plant(tree.FlawLeakySnapshot)
	case flawForgetPast:
		t.tree.Plant(tree.FlawForgetPast)
	}
}

// ackEarly completes p with a predicted result before the transaction commits.
func ackEarly(t *tree.Tree, txn *tiers.Txn, p *tiers.Pending) {
	r := tiers.Receipt{Zxid: t.Zxid() + 1, Results: make([]tiers.Result, len(txn.Ops))}
	for i, op := range txn.Ops {
		if op.Mode.IsSequential() || op.Kind == tiers.OpOpenSession {
			return // the result cannot be predicted
		}
		r.Results[i].Path = op.Path
	}
	p.Complete(r, nil)
}

// wrapStable wraps the member's stable store at each start.
func wrapStable(c *Config, wrap func(raft.StableStore) raft.StableStore) {
	open := c.Stores
	c.Stores = func() (*Stores, error) {
		s, err := open()
		if err == nil {
			s.Stable = wrap(s.Stable)
		}
		return s, err
	}
}

// noHighWaterStore is a stable store that hides the highest log index recorded in it.
type noHighWaterStore struct{ raft.StableStore }

func (s noHighWaterStore) Get(key []byte) ([]byte, error) {
	if bytes.Equal(key, storage.ReachKey) {
		return nil, errors.New("not found")
	}
	return s.StableStore.Get(key)
}

// volatileVoteStore is a stable store that keeps Raft's term and vote only in memory.
type volatileVoteStore struct {
	raft.StableStore
	memory  *raft.InmemStore
	started bool // the first write, which would restore the term from the log, was dropped
}

func (s *volatileVoteStore) of(key []byte) raft.StableStore {
	if k := string(key); k == "CurrentTerm" || k == "LastVoteTerm" || k == "LastVoteCand" {
		return s.memory
	}
	return s.StableStore
}

func (s *volatileVoteStore) Set(key, value []byte) error          { return s.of(key).Set(key, value) }
func (s *volatileVoteStore) Get(key []byte) ([]byte, error)       { return s.of(key).Get(key) }
func (s *volatileVoteStore) GetUint64(key []byte) (uint64, error) { return s.of(key).GetUint64(key) }

func (s *volatileVoteStore) SetUint64(key []byte, v uint64) error {
	if !s.started {
		s.started = true
		return nil
	}
	return s.of(key).SetUint64(key, v)
}
