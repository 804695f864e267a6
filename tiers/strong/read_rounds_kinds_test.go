package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// strongReads are the calls that must return every write that was acknowledged before them.
var strongReads = map[string]func(context.Context, *Tier, string) (tiers.View, error){
	"Read": func(ctx context.Context, tier *Tier, path string) (tiers.View, error) {
		return tier.Read(ctx, tiers.Query{Path: path})
	},
	"fresh Read": func(ctx context.Context, tier *Tier, path string) (tiers.View, error) {
		return tier.Read(ctx, tiers.Query{Path: path, Prefix: true, Fresh: true})
	},
	"Follow": func(ctx context.Context, tier *Tier, path string) (tiers.View, error) {
		r, err := tier.Follow(ctx, tiers.Query{Path: path}, nil).Wait(ctx)
		return r.View, err
	},
}

// roundKind is a cluster in which a follower's reads use one kind of ReadIndex round.
type roundKind struct {
	members     int
	roundTrip   time.Duration
	nonVoter    bool // the reader does not vote
	onlyLeader  bool // the reader reaches no other member
	hasMajority bool // the reader and the leader form a quorum
}

var roundKinds = map[string]roundKind{
	"request confirms the term":      {members: 3, roundTrip: window.MinStep / 2, hasMajority: true},
	"overlapping requests":           {members: 3, roundTrip: longTrip, hasMajority: true},
	"leader's round":                 {members: 5, roundTrip: window.MinStep / 2},
	"leader's round for a non-voter": {members: 4, roundTrip: window.MinStep / 2, nonVoter: true},
	"direct round":                   {members: 5, roundTrip: longTrip},
	"direct round of a non-voter":    {members: 4, roundTrip: longTrip, nonVoter: true},
	"fallback of a direct round":     {members: 5, roundTrip: longTrip, onlyLeader: true},
}

// delayedLog is a log whose writes take a time that the test can change.
type delayedLog struct {
	raft.LogStore
	delay *atomic.Int64
}

func (l delayedLog) StoreLogs(xs []*raft.Log) error {
	time.Sleep(time.Duration(l.delay.Load()))
	return l.LogStore.StoreLogs(xs)
}

// run calls f with a cluster of this kind that has the znode /x. The reader's log is slow, so its
// tree lacks a write for some time after the leader has acknowledged it.
func (k roundKind) run(t *testing.T, f func(t *testing.T, c *cluster, leader, reader *member)) {
	faketime.Test(t, func(t *testing.T) {
		delays := make(map[string]*atomic.Int64)
		c := tunedCluster(t, k.members, func(cfg *Config) {
			open, delay := cfg.Stores, new(atomic.Int64)
			delays[cfg.Name] = delay
			cfg.Stores = func() (*Stores, error) {
				s, err := open()
				s.Log = delayedLog{s.Log, delay}
				return s, err
			}
		})
		c.form()
		leader := c.settle()
		reader := c.others(leader)[0]
		leader.do(t, 0, create("/x", "", tiers.Persistent))
		if k.nonVoter {
			if err := leader.tier.Demote(reader.name); err != nil {
				t.Fatal(err)
			}
		}
		c.spreadOut(k.roundTrip)
		reader.timeRead(t) // connects to the voters
		if k.onlyLeader {
			for _, m := range c.others(leader)[1:] {
				c.net.Partition([]string{reader.ip}, []string{m.ip})
			}
		}
		delays[reader.name].Store(int64(3 * k.roundTrip))
		f(t, c, leader, reader)
	})
}

// Reads arrive while earlier rounds are in flight, have just finished, or wait for the reader's
// log. None of those rounds may serve them. The rounds that bound the staleness run beside them.
func TestReadIsServedOnlyByRoundThatBeganAfterIt(t *testing.T) {
	t.Parallel()
	const writes = 24
	for name, kind := range roundKinds {
		t.Run(name, func(t *testing.T) {
			kind.run(t, func(t *testing.T, _ *cluster, leader, reader *member) {
				for call, read := range strongReads {
					for _, gap := range []time.Duration{kind.roundTrip / 4, 2 * kind.roundTrip} {
						var reads sync.WaitGroup
						for range writes {
							reads.Go(func() {
								r, err := tiers.Do(t.Context(), leader.tier, tiers.Txn{Ops: []tiers.Op{set("/x", "")}})
								if err != nil {
									t.Errorf("write = %v, want success", err)
								}
								reader.tier.rounds.refreshDue.Set()
								if v, err := read(t.Context(), reader.tier, "/x"); err != nil || v.Zxid < r.Zxid {
									t.Errorf("%s = zxid %v, %v; want at least the acknowledged %v",
										call, v.Zxid, err, r.Zxid)
								}
							})
							time.Sleep(gap)
						}
						reads.Wait()
					}
				}
			})
		})
	}
}

// A round proves only that the tree has the writes from before that round began.
func TestCaughtUpTimeCoversAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	const writes = 48
	for name, kind := range roundKinds {
		t.Run(name, func(t *testing.T) {
			kind.run(t, func(t *testing.T, _ *cluster, leader, reader *member) {
				var work sync.WaitGroup
				for i := range writes {
					work.Go(func() {
						r, err := tiers.Do(t.Context(), leader.tier, tiers.Txn{Ops: []tiers.Op{set("/x", "")}})
						if err != nil {
							t.Errorf("write = %v, want success", err)
						}
						for acknowledged := time.Now(); ; time.Sleep(kind.roundTrip / 8) {
							at, _ := reader.tier.CaughtUp()
							if reader.tier.tree.Zxid() >= r.Zxid {
								return
							}
							if at.After(acknowledged) {
								t.Errorf("CaughtUp is %v after a write that the tree lacks", at.Sub(acknowledged))
								return
							}
						}
					})
					if i < writes/2 {
						work.Go(func() { reader.get(t, "/x") })
					} else {
						reader.tier.rounds.refreshDue.Set()
					}
					time.Sleep(kind.roundTrip / 3)
				}
				work.Wait()
			})
		})
	}
}

func TestNoKindOfRoundTrustsDeposedLeader(t *testing.T) {
	t.Parallel()
	for name, kind := range roundKinds {
		if kind.hasMajority {
			continue
		}
		t.Run(name, func(t *testing.T) {
			kind.run(t, func(t *testing.T, c *cluster, old, reader *member) {
				rest := c.others(old)[1:]
				for _, m := range rest {
					c.net.Partition([]string{old.ip, reader.ip}, []string{m.ip})
				}
				written := c.leader(old.name).do(t, 0, set("/x", "new")).Zxid
				if !old.tier.Leads() {
					t.Fatal("the deposed leader has stepped down before the reads")
				}
				var reads sync.WaitGroup
				for _, m := range []*member{old, reader} {
					for call, read := range strongReads {
						reads.Go(func() {
							if v, err := read(t.Context(), m.tier, "/x"); !errors.Is(err, tiers.ErrUnavailable) {
								t.Errorf("%s at %s = zxid %v, %v after write %v; want ErrUnavailable",
									call, m.name, v.Zxid, err, written)
							}
						})
					}
				}
				reads.Wait()
			})
		})
	}
}

// The rounds run one after the other on the same reader, so none may reuse an earlier response.
func TestDirectRoundNeedsCurrentResponsesFromQuorumOfLeadersVoters(t *testing.T) {
	runSettled(t, 5, func(t *testing.T, c *cluster, leader *member) {
		const commit = 42
		reader, a, b := c.others(leader)[0], c.others(leader)[1], c.others(leader)[2]
		term := reader.tier.currentTerm()
		all := votersOf(reader.tier.configuration())
		without := func(m *member) []string {
			return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return name == m.name })
		}
		type round struct {
			name      string
			term      uint64 // of the leader
			voters    []string
			terms     map[*member]uint64 // the other members are down
			confirmed bool
		}
		var current atomic.Pointer[round]
		e := c.scriptPeers(reader, func(peer *member, method byte) ([]byte, error) {
			r := current.Load()
			if method == methodLeaderState {
				return wire.Marshal(&leaderState{Term: r.term, Commit: commit, Voters: r.voters})
			}
			if method == methodReadIndex { // the fallback fails, after all other responses
				time.Sleep(longTrip)
			} else if term, ok := r.terms[peer]; ok {
				return binary.BigEndian.AppendUint64(nil, term), nil
			}
			return nil, errPeerDown
		})
		x := newReadIndex(e, nil)
		for _, r := range []round{
			{"the reader completes the quorum", term, all, map[*member]uint64{a: term}, true},
			{"the voter is now down", term, all, nil, false},
			{"the voter is now in a later term", term, all, map[*member]uint64{a: term + 1}, false},
			{"the reader is in an earlier term", term + 1, all, map[*member]uint64{a: term + 1}, false},
			{"the reader is in a later term", term - 1, all, map[*member]uint64{a: term - 1}, false},
			{"a quorum without the reader", term + 1, all, map[*member]uint64{a: term + 1, b: term + 1}, true},
			{"the reader is demoted", term, without(reader), map[*member]uint64{a: term}, false},
			{"the leader is demoted", term, without(leader), map[*member]uint64{a: term}, false},
			{"the voter is demoted", term, without(a), map[*member]uint64{a: term}, false},
			{"the leader has no term", 0, all, nil, false},
		} {
			current.Store(&r)
			others, _ := e.voters()
			switch index, err := x.runDirect(t.Context(), nil, e.epoch(), others); {
			case r.confirmed && (err != nil || index != commit):
				t.Errorf("%s: round = %d, %v; want index %d", r.name, index, err, commit)
			case !r.confirmed && err == nil:
				t.Errorf("%s: round = index %d, want an error", r.name, index)
			}
		}
	})
}
