//go:build long

package strong

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// flaw is a known bug that TestPlanted plants to show that the fault kit finds it. The zero value
// is none.
type flaw uint8

const (
	flawNone        flaw = iota
	flawNoRound          // a leader answers reads without asking a majority whether it still leads
	flawNoWait           // a member answers reads before it has applied the index of the read round
	flawEarlyAck         // a write is acknowledged when it is sent to the leader
	flawExpireAlone      // a leader expires sessions by what it has heard itself
	// Only the leader remembers heartbeats, and the next leader allows nothing for that.
	flawLeaderHears
	flawWallClock   // sessions are timed by the wall clock
	flawNeverExpire // no session expires
	flawOvertake    // a read behind a session's own write does not wait for it
	flawReorder     // a session's txn may go before the one submitted just before it
	flawShortLog    // a log that has lost its end is taken as it is at the start
	flawForgetVote  // term and vote are kept in memory only
	flawOldVoters   // renewals count though the voters have changed since
	flawUnwritten   // a change of the members that was not written is left to raft
	flawSendDamaged // a snapshot is sent, and taken, without a look at it
	flawSendSpoiled // an entry is sent as it is read from the disk
	// What a killed process left of the log is taken for flushed: see simdisk.Trust.
	flawTrustTail
	flawRepeat // see tree.Flaw, as all below
	flawGap    // and the txns of the gap are answered as done
	flawOrphan
	flawForgetZxid
	flawRestoreEvent
	flawSessionEvent
	flawLeakySnapshot
	flawForgetPast
	flaws // how many there are
)

// plant gives the member of c the bug.
func (f flaw) plant(c *Config) {
	switch f {
	case flawShortLog:
		wrapStable(c, func(s raft.StableStore) raft.StableStore { return unmarked{s} })
	case flawForgetVote:
		wrapStable(c, func(s raft.StableStore) raft.StableStore {
			return &forgetful{StableStore: s, memory: raft.NewInmemStore()}
		})
	default:
		c.bugs.plant = f.change
	}
}

// change replaces steps of the member.
func (f flaw) change(t *Tier) {
	switch f {
	case flawNoRound:
		t.readIndex.confirmTerm = func(context.Context, <-chan struct{}, uint64) error { return nil }
	case flawNoWait:
		t.rounds.applied = &watermark{level: math.MaxUint64}
	case flawEarlyAck:
		t.enqueue = func(txn tiers.Txn, size int, now time.Time, from tree.Origin) *tiers.Pending {
			p := t.outbox.Add(txn, size, now, from)
			ackEarly(t.tree, &txn, p)
			return p
		}
	case flawExpireAlone:
		t.expiry.confirm = func(context.Context, []tree.SessionInfo) error { return nil }
	case flawLeaderHears:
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
		t.enqueue = func(txn tiers.Txn, size int, now time.Time, from tree.Origin) *tiers.Pending {
			p := t.outbox.Add(txn, size, now, from)
			t.outbox.SwapLast()
			return p
		}
	case flawOldVoters:
		t.configured = func(raft.Configuration) {}
	case flawUnwritten:
		t.members.confirm = func(raft.Server) error { return nil }
	case flawSendDamaged:
		t.checkSnapshot = nil
	case flawSendSpoiled:
		t.checkEntry = nil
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
			if len(before) == 0 { // the tier closes
				return inOrder
			}
			before[len(before)-1].Then(func(r tiers.Receipt, _ error) {
				if len(r.Results) == 0 {
					r.Results = make([]tiers.Result, 1)
				}
				for _, p := range before { // those of the gap are answered as done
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

// ackEarly answers p before anything is committed, with what the ops would do.
func ackEarly(t *tree.Tree, txn *tiers.Txn, p *tiers.Pending) {
	r := tiers.Receipt{Zxid: t.Zxid() + 1, Results: make([]tiers.Result, len(txn.Ops))}
	for i, op := range txn.Ops {
		if op.Mode.IsSequential() || op.Kind == tiers.OpOpenSession {
			return // nothing sensible to say
		}
		r.Results[i].Path = op.Path
	}
	p.Complete(r, nil)
}

// wrapStable changes the member's stable store at each start.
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

// unmarked does not tell how far the log has reached.
type unmarked struct{ raft.StableStore }

func (s unmarked) Get(key []byte) ([]byte, error) {
	if bytes.Equal(key, storage.ReachKey) {
		return nil, errors.New("not found")
	}
	return s.StableStore.Get(key)
}

// forgetful keeps raft's term and vote in memory only.
type forgetful struct {
	raft.StableStore
	memory  *raft.InmemStore
	started bool // the first write, which would restore the term from the log, was dropped
}

func (s *forgetful) of(key []byte) raft.StableStore {
	if k := string(key); k == "CurrentTerm" || k == "LastVoteTerm" || k == "LastVoteCand" {
		return s.memory
	}
	return s.StableStore
}

func (s *forgetful) Set(key, value []byte) error          { return s.of(key).Set(key, value) }
func (s *forgetful) Get(key []byte) ([]byte, error)       { return s.of(key).Get(key) }
func (s *forgetful) GetUint64(key []byte) (uint64, error) { return s.of(key).GetUint64(key) }

func (s *forgetful) SetUint64(key []byte, v uint64) error {
	if !s.started {
		s.started = true
		return nil
	}
	return s.of(key).SetUint64(key, v)
}
