package eventual

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// newContenders returns a cluster whose members have synced, and each host the session that
// sessionAt names.
func newContenders(t *testing.T, n int, options ...func(*Config)) *cluster {
	c := newCluster(t, n, options...)
	for _, m := range c.members {
		c.until(m.name+" has synced", m.tier.Synced)
		m.do(t, sessionAt(m), open(time.Hour))
	}
	return c
}

func sessionAt(m *member) tiers.SessionID { return tiers.SessionID(m.name[1]) }

// submit submits op in the session of m, as a ZooKeeper client would.
func (m *member) submit(t *testing.T, op tiers.Op) *tiers.Pending {
	return m.tier.Submit(t.Context(),
		tiers.Txn{Session: sessionAt(m), Ops: []tiers.Op{op}, Exclusive: true})
}

// contend submits an exclusive create whose data is the name of m.
func (m *member) contend(t *testing.T, path string, mode tiers.CreateMode) *tiers.Pending {
	op := create(path, mode)
	op.Data = []byte(m.name)
	return m.submit(t, op)
}

// won waits for the result of a create, which must succeed or report an existing znode.
func won(t *testing.T, p *tiers.Pending) bool {
	t.Helper()
	r, err := p.Wait(t.Context())
	if err != nil && !errors.Is(err, tiers.ErrNodeExists) {
		t.Errorf("create = %v, want nil or ErrNodeExists", err)
	}
	if err != nil && !errors.Is(r.Results[0].Err, tiers.ErrNodeExists) {
		t.Errorf("result of the failed create = %+v, want ErrNodeExists", r.Results[0])
	}
	return err == nil
}

// dataAt returns the data of the znode, or absent.
func (m *member) dataAt(t *testing.T, path string) string {
	v, err := m.tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return absent
	}
	return string(v.Data)
}

func (c *cluster) wantEverywhere(path, want string) {
	c.t.Helper()
	for _, m := range c.members {
		if got := m.dataAt(c.t, path); got != want {
			c.t.Errorf("%s at %s = %q, want %q", path, m.name, got, want)
		}
	}
}

// timeCreate returns the duration of an exclusive create, which must succeed.
func (m *member) timeCreate(t *testing.T, path string) time.Duration {
	t.Helper()
	began := time.Now()
	if !won(t, m.contend(t, path, tiers.Ephemeral)) {
		t.Errorf("create %s = ErrNodeExists, want nil", path)
	}
	return time.Since(began)
}

// skewClocks sets the clock of each member to a different offset.
func skewClocks(cfg *Config) {
	offset := time.Duration(cfg.Name[1]%3) * 20 * time.Second
	cfg.Clock = func() time.Time { return time.Now().Add(offset) }
}

func TestConcurrentCreatesHaveOneWinner(t *testing.T) {
	for name, modes := range map[string][]tiers.CreateMode{
		"persistent": {tiers.Persistent},
		"ephemeral":  {tiers.Ephemeral},
		"mixed":      {tiers.Persistent, tiers.Ephemeral},
	} {
		for _, updates := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, pipelined updates %v", name, updates), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c := newContenders(t, 4, skewClocks)
					c.net.SetDelay(0, 8*time.Millisecond)
					random := rand.New(rand.NewPCG(1, 2))
					for round := range 40 {
						c.checkOneWinner(fmt.Sprint("/services/", round), modes, updates, random)
					}
					for _, m := range c.members {
						c.until(m.name+" has forgotten its contests", func() bool {
							m.tier.view.mu.RLock()
							defer m.tier.view.mu.RUnlock()
							return len(m.tier.contests.byPath) == 0
						})
					}
				})
			})
		}
	}
}

// checkOneWinner lets all members create path within a round trip, and then removes the winner.
func (c *cluster) checkOneWinner(
	path string, modes []tiers.CreateMode, updates bool, random *rand.Rand,
) {
	t := c.t
	results := make([]*tiers.Pending, len(c.members))
	chosen := make([]tiers.CreateMode, len(c.members))
	for _, i := range random.Perm(len(c.members)) {
		chosen[i] = modes[random.IntN(len(modes))]
		results[i] = c.members[i].contend(t, path, chosen[i])
		time.Sleep(time.Duration(random.IntN(3)) * time.Millisecond)
		if updates {
			c.members[random.IntN(len(c.members))].submit(t, set(path, "updated"))
		}
	}
	var winners []int
	for i, p := range results {
		if won(t, p) {
			winners = append(winners, i)
		}
	}
	if len(winners) != 1 {
		t.Fatalf("winners of %s with modes %v = %v, want one", path, chosen, winners)
	}

	time.Sleep(100 * time.Millisecond)
	winner, owner := c.members[winners[0]], tiers.SessionID(0)
	if chosen[winners[0]].IsEphemeral() {
		owner = sessionAt(winner)
	}
	for _, m := range c.members {
		if got := m.stat(t, path).EphemeralOwner; !m.has(t, path) || got != owner {
			t.Fatalf("%s at %s exists = %v with owner %v, want the znode of %v",
				path, m.name, m.has(t, path), got, owner)
		}
	}
	if !updates {
		c.wantEverywhere(path, winner.name)
	}
	if owner != 0 { // no loser's znode may appear when the winner's session ends
		winner.do(t, owner, tiers.Op{Kind: tiers.OpCloseSession})
		time.Sleep(100 * time.Millisecond)
		c.wantEverywhere(path, absent)
		winner.tier.view.mu.Lock()
		delete(winner.tier.writer.ended, owner) // lets the next round use the same ID
		winner.tier.view.mu.Unlock()
		winner.do(t, owner, open(time.Hour))
	}
}

func TestAcknowledgedCreateDefeatsLaterOne(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 3, skewClocks)
		c.net.SetDelay(time.Millisecond, 50*time.Millisecond)
		for i, first := range c.members {
			path := fmt.Sprint("/services/", i)
			first.timeCreate(t, path)
			for _, m := range c.members {
				if won(t, m.contend(t, path, tiers.Persistent)) {
					t.Errorf("create at %s after that at %s = nil, want ErrNodeExists", m.name, first.name)
				}
			}
		}
	})
}

// Each step is a request at m1 or m2, which is sent before any earlier one has reached the peer.
func TestContestsWithPipelinedRequests(t *testing.T) {
	type step struct {
		member int
		kind   tiers.OpKind
	}
	create1, update1, delete1 := step{0, tiers.OpCreate}, step{0, tiers.OpSetData}, step{0, tiers.OpDelete}
	create2, update2 := step{1, tiers.OpCreate}, step{1, tiers.OpSetData}
	for _, test := range []struct {
		name  string
		mode  tiers.CreateMode
		steps []step
		wins  []bool // for each create
		data  string
	}{
		{"own delete", tiers.Ephemeral, []step{create1, delete1}, []bool{true}, absent},
		{"own successor", tiers.Persistent, []step{create1, delete1, create1}, []bool{true, true}, "m1"},
		{"successor at the peer", tiers.Persistent,
			[]step{create1, delete1, create2}, []bool{true, true}, "m2"},
		{"loser deletes", tiers.Persistent,
			[]step{create1, create2, delete1}, []bool{false, true}, absent},
		{"winner deletes", tiers.Ephemeral,
			[]step{create2, create1, delete1}, []bool{false, true}, absent},
		{"loser creates again", tiers.Ephemeral,
			[]step{create1, create2, delete1, create1}, []bool{false, false, true}, "m1"},
		{"loser updates", tiers.Persistent,
			[]step{create1, create2, update1}, []bool{false, true}, "updated"},
		{"both update", tiers.Persistent,
			[]step{create1, create2, update1, update2}, []bool{false, true}, "updated"},
	} {
		t.Run(test.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const path = "/services/x"
				c := newContenders(t, 2)
				c.net.SetDelay(50*time.Millisecond, 50*time.Millisecond)
				var creates []*tiers.Pending
				for _, s := range test.steps {
					switch m := c.members[s.member]; s.kind {
					case tiers.OpCreate:
						creates = append(creates, m.contend(t, path, test.mode))
					case tiers.OpSetData:
						m.submit(t, set(path, "updated"))
					default:
						m.submit(t, remove(path))
					}
					time.Sleep(2 * time.Millisecond)
				}

				var wins []bool
				for _, p := range creates {
					wins = append(wins, won(t, p))
				}
				if !slices.Equal(wins, test.wins) {
					t.Errorf("successes of the creates = %v, want %v", wins, test.wins)
				}
				time.Sleep(time.Second)
				c.wantEverywhere(path, test.data)
			})
		})
	}
}

// The loser's update supersedes the winner's create before the loser's member has received it.
func TestSupersededCreateStillDefeatsRival(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/x"
		c := newContenders(t, 2)
		loser, winner := c.members[0], c.members[1]
		c.net.SetTaps(func(dialer, _ string) simnet.Tap {
			return func([]byte, bool) time.Duration {
				if dialer == winner.ip {
					return 200 * time.Millisecond
				}
				return 10 * time.Millisecond
			}
		})
		c.reconnect(loser, winner)
		c.reconnect(winner, loser)

		// The response to this exchange precedes both creates, and the next one follows the update.
		loser.contend(t, "/services/other", tiers.Persistent)
		time.Sleep(11 * time.Millisecond)
		lost := loser.contend(t, path, tiers.Persistent)
		time.Sleep(2 * time.Millisecond)
		wins := winner.contend(t, path, tiers.Persistent)
		winner.contend(t, "/services/sibling", tiers.Persistent) // takes over the count of children
		time.Sleep(2 * time.Millisecond)
		loser.submit(t, set(path, "updated"))
		if won(t, lost) {
			t.Error("earlier create = nil, want ErrNodeExists")
		}
		if !won(t, wins) {
			t.Error("later create = ErrNodeExists, want nil")
		}
	})
}

// m3 updates the loser's znode after m1 has withdrawn it, and before it receives the winner.
func TestWithdrawalDefeatsConcurrentUpdate(t *testing.T) {
	for name, mode := range map[string]tiers.CreateMode{
		"persistent": tiers.Persistent, "ephemeral": tiers.Ephemeral,
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const path = "/services/x"
				c := newContenders(t, 3, func(cfg *Config) { cfg.SyncInterval = time.Hour })
				loser, winner, updater := c.members[0], c.members[1], c.members[2]
				c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				c.net.SetLinkDelay(winner.ip, updater.ip, 300*time.Millisecond, 300*time.Millisecond)
				lost := loser.contend(t, path, mode)
				time.Sleep(2 * time.Millisecond)
				winner.contend(t, path, tiers.Ephemeral)
				if won(t, lost) {
					t.Fatal("earlier create = nil, want ErrNodeExists")
				}
				time.Sleep(5 * time.Millisecond)
				updater.do(t, 0, set(path, "updated"))

				time.Sleep(time.Second)
				winner.do(t, sessionAt(winner), tiers.Op{Kind: tiers.OpCloseSession})
				time.Sleep(time.Second)
				c.wantEverywhere(path, absent)
			})
		})
	}
}

// Persistent znodes share one record, so the loser's tombstone competes with a later create.
func TestWithdrawalSparesSuccessorOfWinner(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/x"
		c := newContenders(t, 2, func(cfg *Config) { cfg.SyncInterval = time.Hour })
		loser, winner := c.members[0], c.members[1]
		c.net.SetDelay(100*time.Millisecond, 100*time.Millisecond)
		lost := loser.contend(t, path, tiers.Persistent)
		time.Sleep(2 * time.Millisecond)
		winner.contend(t, path, tiers.Ephemeral)

		// The loser's exchange has been answered, but the response is still in flight.
		time.Sleep(150 * time.Millisecond)
		winner.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
		successor := create(path, tiers.Persistent)
		successor.Data = []byte("successor")
		winner.do(t, 0, successor)
		if won(t, lost) {
			t.Fatal("earlier create = nil, want ErrNodeExists")
		}
		time.Sleep(time.Second)
		c.wantEverywhere(path, "successor")
	})
}

// reconnect replaces the connection from one member to another, and waits for its first sync.
func (c *cluster) reconnect(from, to *member) {
	p := c.peerOf(from, to)
	old := p.client.Load()
	old.Close()
	c.until(from.name+" has reconnected", func() bool {
		now := p.client.Load()
		return now != old && now.pushed.Load() != nil
	})
}

func TestLoserIsWithdrawnBeforeItsResult(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/x"
		c := newContenders(t, 2)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		loser := c.members[0]
		lost := loser.contend(t, path, tiers.Ephemeral)
		time.Sleep(time.Millisecond)
		c.members[1].contend(t, path, tiers.Ephemeral)

		r, err := lost.Wait(t.Context())
		if !errors.Is(err, tiers.ErrNodeExists) {
			t.Fatalf("earlier create = %v, want ErrNodeExists", err)
		}
		v := loser.tier.view
		v.mu.RLock()
		defer v.mu.RUnlock()
		if own := v.ephemerals(int64(sessionAt(loser))); len(own) != 0 {
			t.Errorf("the loser's records = %+v, want none", own)
		}
		if r.Decided != v.seq || r.Seq >= r.Decided {
			t.Errorf("Seq, Decided = %d, %d; want an earlier state and %d", r.Seq, r.Decided, v.seq)
		}
	})
}

func TestListingAfterSequentialCreateShowsLowerNames(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 3, func(cfg *Config) {
			number := uint32(cfg.Name[1])
			cfg.Number = func() (uint32, bool) { return number, true }
		})
		c.net.SetDelay(time.Millisecond, 20*time.Millisecond)
		var mu sync.Mutex
		listings := make(map[string][]string) // by the created name
		var clients sync.WaitGroup
		for _, m := range c.members {
			clients.Go(func() {
				for range 20 {
					r, err := m.contend(t, "/services/n", tiers.EphemeralSequential).Wait(t.Context())
					v, _ := m.tier.Read(t.Context(), tiers.Query{Path: "/services", Want: tiers.WantChildren})
					if err != nil || r.Decided < r.Seq {
						t.Errorf("create = %+v, %v; want success and a Decided state", r, err)
						return
					}
					mu.Lock()
					listings[r.Results[0].Path[len("/services/"):]] = v.Children
					mu.Unlock()
				}
			})
		}
		clients.Wait()

		for name, listing := range listings {
			for other := range listings {
				if other < name && !slices.Contains(listing, other) {
					t.Fatalf("listing after the create of %s lacks %s", name, other)
				}
			}
		}
	})
}

func TestOnlySuccessfulExclusiveCreateWaits(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 2)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		m := c.members[0]
		if m.contend(t, "/services/x", tiers.Persistent).Answered() {
			t.Error("an exclusive create completed immediately, want it to wait")
		}
		for name, txn := range map[string]tiers.Txn{
			"plain create":  {Ops: []tiers.Op{create("/services/a", tiers.Persistent)}},
			"local failure": {Ops: []tiers.Op{create("/services/x", tiers.Persistent)}, Exclusive: true},
			"setData":       {Ops: []tiers.Op{set("/services/x", "v")}, Exclusive: true},
			"multi": {Exclusive: true,
				Ops: []tiers.Op{create("/services/b", tiers.Persistent), set("/services/b", "v")}},
		} {
			if !m.tier.Submit(t.Context(), txn).Answered() {
				t.Errorf("%s is waiting, want an immediate result", name)
			}
		}
	})
}

func TestUnresponsiveMemberDelaysCreatesOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 3, func(cfg *Config) { cfg.ProbeInterval = time.Minute })
		c.net.SetDelay(5*time.Millisecond, 5*time.Millisecond)
		a, b, stalled := c.members[0], c.members[1], c.members[2]
		c.net.Partition([]string{a.ip, b.ip}, []string{stalled.ip})

		// The members that reach each other still have one winner, during the wait and after it.
		began := time.Now()
		var results [][2]*tiers.Pending
		for i := range 20 {
			path := fmt.Sprint("/services/", i)
			results = append(results,
				[2]*tiers.Pending{a.contend(t, path, tiers.Ephemeral), b.contend(t, path, tiers.Ephemeral)})
			time.Sleep(99 * time.Millisecond)
			if first := results[0][0]; first.Answered() != (time.Since(began) >= maxDelay) {
				t.Errorf("first create answered = %v after %v, want its result after %v",
					first.Answered(), time.Since(began), maxDelay)
			}
		}
		for i, pair := range results {
			if won(t, pair[0]) == won(t, pair[1]) {
				t.Errorf("the creates of round %d have the same result, want one winner", i)
			}
		}
		if took := a.timeCreate(t, "/services/later"); took > 50*time.Millisecond {
			t.Errorf("create after the missed exchange took %v, want one round trip", took)
		}

		c.net.Heal()
		p := c.peerOf(a, stalled)
		c.until("creates wait for m3 again", func() bool { return p.isAwaitedBy(1 << 60) })
		a.timeCreate(t, "/services/healed")
		if !stalled.has(t, "/services/healed") {
			t.Error("m3 lacks a znode that was acknowledged after its sync")
		}
	})
}

func TestExchangeIsRepeatedOnNewConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 2)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		a, b := c.members[0], c.members[1]
		c.peerOf(a, b).client.Load().Close()
		if took := a.timeCreate(t, "/services/x"); took >= maxDelay || !b.has(t, "/services/x") {
			t.Errorf("create took %v, and m2 has the znode = %v; want an exchange",
				took, b.has(t, "/services/x"))
		}
	})
}

func TestCloseFinishesExchanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 2)
		c.net.SetDelay(100*time.Millisecond, 100*time.Millisecond)
		lost := c.members[0].contend(t, "/services/x", tiers.Persistent)
		time.Sleep(time.Millisecond)
		c.members[1].contend(t, "/services/x", tiers.Persistent)
		c.stop(c.members[0])
		if _, err, done := lost.Result(); !done || !errors.Is(err, tiers.ErrNodeExists) {
			t.Errorf("create after Close = %v, done %v; want ErrNodeExists", err, done)
		}
	})
}

// Syncs take two round trips of each second here, and must not delay the exchanges.
func TestCreateTakesAtMostTwoRoundTrips(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const roundTrip = 400 * time.Millisecond
		c := newContenders(t, 3, func(cfg *Config) { cfg.ProbeInterval = 5 * time.Second })
		c.net.SetDelay(roundTrip/2, roundTrip/2)
		var clients sync.WaitGroup
		for i := range 90 {
			clients.Go(func() {
				if took := c.members[i%3].timeCreate(t, fmt.Sprint("/services/", i)); took > 2*roundTrip {
					t.Errorf("create %d took %v, want at most %v", i, took, 2*roundTrip)
				}
			})
			time.Sleep(70 * time.Millisecond)
		}
		clients.Wait()
	})
}

// An acknowledged create follows its member's earlier writes, even those of several pages.
func TestExchangeCarriesEarlierRecordsInBothDirections(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 2)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		a, b := c.members[0], c.members[1]
		for _, p := range []*peer{c.peerOf(a, b), c.peerOf(b, a)} {
			p.s.skipOutbox(p) // suspends the pushes until the next sync
		}
		a.createLarge(t, "/services/a", 10)
		b.createLarge(t, "/services/b", 10)
		a.timeCreate(t, "/services/x")
		for i := range 10 {
			if !b.has(t, fmt.Sprint("/services/a", i)) || !a.has(t, fmt.Sprint("/services/b", i)) {
				t.Fatalf("a member lacks its peer's znode %d after the exchange", i)
			}
		}
	})
}

func TestCostOfExchangesIgnoresTreeAndIsShared(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newContenders(t, 2)
		a, b := c.members[0], c.members[1]
		for i := range 2000 {
			c.members[i%2].do(t, 0, create(fmt.Sprint("/services/old", i), tiers.Persistent))
		}
		var bytes, writes atomic.Int64
		c.net.SetTaps(func(string, string) simnet.Tap {
			return func(data []byte, _ bool) time.Duration {
				bytes.Add(int64(len(data)))
				writes.Add(1)
				return 5 * time.Millisecond
			}
		})
		time.Sleep(time.Second)
		c.reconnect(a, b)

		bytes.Store(0)
		a.timeCreate(t, "/services/x")
		if n := bytes.Load(); n > 4<<10 {
			t.Errorf("one create sent %d bytes, want at most 4 KiB", n)
		}

		writes.Store(0)
		var herd []*tiers.Pending
		for i := range 500 {
			herd = append(herd, a.contend(t, fmt.Sprint("/services/new", i), tiers.Ephemeral))
		}
		for _, p := range herd {
			won(t, p)
		}
		if n := writes.Load(); n > 50 {
			t.Errorf("500 concurrent creates made %d writes to the network, want at most 50", n)
		}
	})
}
