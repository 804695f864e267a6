package discovery_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const (
	lossSessionTimeout = 4 * time.Second
	cleanInterval      = 3 * time.Second
	// propagationTime is how long a change may take to reach every caller.
	propagationTime = time.Second
)

// The node indexes of the relay and of the agent behind it.
const lossRelay, lossAgent = 3, 4

// lossFixture registers instances as ZooKeeper clients do, with one session each and no
// announcement before they leave, and observes the service from a member, an agent and a relay.
type lossFixture struct {
	*coordtest.Cluster
	t        *testing.T
	dir      string
	agent    *agent.Agent
	readers  map[string]discovery.Reader
	watchers map[string]*discovery.Watcher
	sessions map[string]*session.Session
}

func withLossFixture(t *testing.T, dir string, test func(*testing.T, *lossFixture)) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.ContainerCheckInterval, cfg.Tick = cleanInterval, time.Second
		}))
		relay := c.Agent(c.AddAgent(func(cfg *agent.Config) {
			cfg.Members, cfg.Listen = []string{c.Host(1) + ":7400"}, c.Host(lossRelay)+":7400"
		}))
		behind := c.Agent(c.AddAgent(func(cfg *agent.Config) {
			cfg.Members = []string{relay.Addr().String()}
		}))
		f := &lossFixture{
			Cluster: c, t: t, dir: dir, agent: relay, sessions: make(map[string]*session.Session),
			watchers: make(map[string]*discovery.Watcher),
			readers: map[string]discovery.Reader{
				"member": c.Node(2), "agent": relay, "agent behind a relay": behind,
			},
		}
		for name, r := range f.readers {
			w, err := discovery.Follow(t.Context(), r, dir)
			requireNoError(t, err)
			defer w.Close()
			f.watchers[name] = w
		}
		defer func() {
			for id := range f.sessions {
				f.close(id)
			}
		}()
		test(t, f)
	})
}

func onBothTiers(t *testing.T, test func(*testing.T, *lossFixture)) {
	onTiers(t, []string{"eventual", "strong"}, test)
}

// onBothTiersAtLevel2 is like onBothTiers, but level 1 runs the test only on the given tier.
func onBothTiersAtLevel2(t *testing.T, quick string, test func(*testing.T, *lossFixture)) {
	onTiers(t, longtest.PickQuick([]string{quick}, []string{"eventual", "strong"}), test)
}

func onTiers(t *testing.T, names []string, test func(*testing.T, *lossFixture)) {
	t.Parallel()
	dirs := map[string]string{"eventual": "/services/api", "strong": "/strong/api"}
	for _, tier := range names {
		t.Run(tier, func(t *testing.T) { withLossFixture(t, dirs[tier], test) })
	}
}

func (f *lossFixture) write(id string, op tiers.Op) {
	f.t.Helper()
	op.Path, op.Version = f.dir+"/"+id, tiers.AnyVersion
	_, err := tiers.Do(f.t.Context(), f.Node(0).Tier(),
		tiers.Txn{Session: f.sessions[id].ID(), Ops: []tiers.Op{op}})
	requireNoError(f.t, err)
}

func instanceData(id, state string) []byte {
	return fmt.Appendf(nil, `{"addr":"%s.example:80","state":%q}`, id, state)
}

// each applies an action to space-separated IDs.
func (f *lossFixture) each(action func(string), ids string) {
	for id := range strings.FieldsSeq(ids) {
		action(id)
	}
}

func (f *lossFixture) register(id string) { f.registerAs(id, "") }

func (f *lossFixture) registerAs(id, state string) {
	n := f.Node(0)
	requireNoError(f.t, servicedir.Create(f.t.Context(), n.Tier(), f.dir))
	s, err := n.NewSession(f.t.Context(), lossSessionTimeout)
	requireNoError(f.t, err)
	f.sessions[id] = s
	f.write(id, tiers.Op{
		Kind: tiers.OpCreate, Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
		Data: instanceData(id, state),
	})
}

func (f *lossFixture) fail(id string) {
	f.write(id, tiers.Op{Kind: tiers.OpSetData, Data: instanceData(id, "critical")})
}

func (f *lossFixture) delete(id string) {
	f.write(id, tiers.Op{Kind: tiers.OpDelete})
	f.close(id)
}

func (f *lossFixture) close(id string) {
	requireNoError(f.t, f.sessions[id].Close(f.t.Context()))
	delete(f.sessions, id)
}

// drain drains an instance as an operator does.
func (f *lossFixture) drain(id string) {
	f.t.Helper()
	requireNoError(f.t, discovery.Mark(f.t.Context(), f.Node(0), f.dir, id, discovery.Draining,
		"ops", ""))
}

// crash lets the sessions of instances expire.
func (f *lossFixture) crash(ids string) {
	f.abandon(ids)
	<-time.After(2 * lossSessionTimeout)
}

// abandon stops the heartbeats of instances.
func (f *lossFixture) abandon(ids string) {
	f.each(func(id string) {
		requireNoError(f.t, f.sessions[id].Abandon(f.t.Context(), tiers.ErrClosed))
		delete(f.sessions, id)
	}, ids)
}

// describeReady lists the ready instances, with "!" after retained ones.
func describeReady(s *discovery.Set) string {
	var ids []string
	for i := range s.Ready() {
		if ids = append(ids, i.ID); i.Retained() {
			ids[len(ids)-1] += "!"
		}
	}
	return strings.Join(ids, " ")
}

// observe returns the ready instances, and fails unless old and new watchers agree on them.
func (f *lossFixture) observe() string {
	f.t.Helper()
	<-time.After(propagationTime)
	want := f.watchers["member"].Set()
	for name, r := range f.readers {
		fresh, err := discovery.Follow(f.t.Context(), r, f.dir)
		requireNoError(f.t, err)
		fresh.Close()
		for age, s := range map[string]*discovery.Set{"old": f.watchers[name].Set(),
			"new": fresh.Set()} {
			if describeReady(s) != describeReady(want) || s.Rule() != want.Rule() {
				f.t.Fatalf("%s watcher on the %s has %q (%v), but the member's has %q (%v)",
					age, name,
					describeReady(s), s.Rule(), describeReady(want), want.Rule())
			}
		}
	}
	return describeReady(want)
}

func (f *lossFixture) expect(want string) {
	f.t.Helper()
	if got := f.observe(); got != want {
		f.t.Fatalf("ready instances are %q, want %q", got, want)
	}
}

func TestDeliberatelyRemovedInstancesAreDroppedImmediately(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		for _, remove := range []func(string){f.delete, f.close, f.fail} {
			f.each(f.register, "a b c d e")
			f.expect("a b c d e")
			f.each(remove, "a b c")
			f.expect("d e")
			f.each(remove, "d e")
			f.expect("")
			for id := range f.sessions {
				f.close(id)
			}
		}
	})
}

func TestInstancesClosedDuringPartitionAreDroppedAfterHealing(t *testing.T) {
	longtest.Slow(t)
	onBothTiersAtLevel2(t, "eventual", func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b c d e")
		f.expect("a b c d e")
		f.Partition([]int{lossRelay, lossAgent})
		f.each(f.close, "a b c d")
		<-time.After(time.Minute)
		f.Heal()
		<-time.After(20 * time.Second)
		f.expect("e")
	})
}

func TestExpiredInstancesAreLastResort(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b c d e f")
		f.expect("a b c d e f")
		f.crash("a b c d")
		f.expect("e f")
		<-time.After(time.Minute)
		f.crash("e f")
		f.expect("e! f!")
		f.register("a")
		f.expect("a")
		if err := discovery.Remove(t.Context(), f.agent, f.dir, "a"); !errors.Is(err,
			tiers.ErrNotEmpty) {
			t.Errorf("Remove of a live instance = %v, want ErrNotEmpty", err)
		}
		f.close("a")
		f.expect("")
	})
}

// Instance a expires while b is ready, and b then stops being ready for another reason.
func TestOnlyExpiryRevivesExpiredInstance(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*lossFixture){
		"failed check, then expiry": func(f *lossFixture) {
			f.fail("b")
			f.expect("")
			f.crash("b")
		},
		"drain, then expiry": func(f *lossFixture) {
			f.drain("b")
			f.expect("")
			f.crash("b")
		},
		"drain by a host whose clock is slow": func(f *lossFixture) {
			f.write("b", tiers.Op{Kind: tiers.OpSetData, Data: fmt.Appendf(nil,
				`{"addr":"b.example:80","state":"draining","since":%q}`,
				time.Now().Add(-time.Hour).Format(time.RFC3339))})
		},
		"deregistration, then a starting instance": func(f *lossFixture) {
			f.close("b")
			f.registerAs("c", "starting")
		},
		"deregistration, then an instance that was drained earlier": func(f *lossFixture) {
			f.close("b")
			f.register("drained")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTiersAtLevel2(t, "eventual", func(t *testing.T, f *lossFixture) {
				f.each(f.register, "a b drained")
				f.expect("a b drained")
				f.drain("drained")
				f.close("drained")
				f.crash("a")
				f.expect("b")
				then(f)
				f.expect("")
			})
		})
	}
}

// The watchers learn of the expiry and of the later drain together.
func TestDrainDuringPartitionDoesNotReviveExpiredInstance(t *testing.T) {
	longtest.Slow(t)
	onBothTiersAtLevel2(t, "strong", func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b")
		f.expect("a b")
		f.Partition([]int{lossRelay, lossAgent})
		f.crash("a")
		f.drain("b")
		<-time.After(time.Minute)
		f.Heal()
		<-time.After(20 * time.Second)
		f.expect("")
	})
}

// A member is partitioned while an instance changes and then expires.
func TestLastResortReflectsChangesThatMemberMissed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ data, want string }{
		"failed check": {`{"addr":"a.example:80","state":"critical"}`, ""},
		"drain":        {`{"addr":"a.example:80","state":"draining"}`, ""},
		"new address":  {`{"addr":"new.example:80"}`, "a!"},
	} {
		if longtest.Level1() && name == "drain" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			withLossFixture(t, "/services/api", func(t *testing.T, f *lossFixture) {
				f.registerAs("b", "critical") // keeps the service's znode
				f.register("a")
				f.expect("a")
				f.Partition([]int{2})
				<-time.After(5 * time.Second)
				f.write("a", tiers.Op{Kind: tiers.OpSetData, Data: []byte(test.data)})
				f.crash("a")
				f.Heal()
				<-time.After(15 * time.Second)
				f.expect(test.want)
				for i := range f.watchers["member"].Set().Ready() {
					if i.Addr != "new.example:80" {
						t.Errorf("address = %s, want new.example:80", i.Addr)
					}
				}
			})
		})
	}
}

func TestInstancesThatAreNotReadyDoNotPreventLastResort(t *testing.T) {
	onBothTiersAtLevel2(t, "strong", func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b failing drained staying")
		f.expect("a b drained failing staying")
		f.each(f.fail, "failing staying")
		f.drain("drained")
		f.expect("a b")
		f.abandon("a b")
		<-time.After(lossSessionTimeout / 4) // so that the others expire last
		f.crash("failing drained")
		f.expect("a! b!")
		f.drain("b")
		f.expect("a!")
	})
}

func TestRemoveDeletesRetainedInstancesAndDeadService(t *testing.T) {
	onBothTiersAtLevel2(t, "eventual", func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b")
		f.expect("a b")
		f.crash("a b")
		<-time.After(3 * cleanInterval) // the cleaner must leave it alone
		f.expect("a! b!")
		requireNoError(t, discovery.Remove(t.Context(), f.agent, f.dir, "b"))
		<-time.After(10 * time.Second)
		f.expect("a!")
		requireNoError(t, discovery.Remove(t.Context(), f.agent, f.dir, ""))
		f.expect("")
		if err := discovery.Remove(t.Context(), f.agent, f.dir, ""); !errors.Is(err,
			tiers.ErrNoNode) {
			t.Errorf("second Remove = %v, want ErrNoNode", err)
		}
	})
}

func TestRetainedInstancesSurviveMemberRestart(t *testing.T) {
	t.Parallel()
	withLossFixture(t, "/services/api", func(t *testing.T, f *lossFixture) {
		f.register("a")
		f.crash("a")
		f.expect("a!")
		defer f.restartMembers().Close()
		f.expect("a!")
	})
}

// restartMembers restarts the members in turn, and returns the member's new watcher.
func (f *lossFixture) restartMembers() *discovery.Watcher {
	for i := range 3 {
		requireNoError(f.t, f.Node(i).Close())
		f.Crash(i)
		f.Restart(i)
		f.WaitReady()
	}
	<-time.After(30 * time.Second)
	f.readers["member"] = f.Node(2)
	w, err := discovery.Follow(f.t.Context(), f.readers["member"], f.dir)
	requireNoError(f.t, err)
	f.watchers["member"] = w
	return w
}

func TestMemberRestartDoesNotReviveExpiredInstance(t *testing.T) {
	t.Parallel()
	for _, successor := range []string{"a", "c"} {
		if longtest.Level1() && successor != "c" {
			continue
		}
		t.Run(successor, func(t *testing.T) {
			withLossFixture(t, "/services/api", func(t *testing.T, f *lossFixture) {
				f.each(f.register, "a b")
				_, err := f.Node(0).Put(t.Context(), f.dir, []byte("not deleted when empty"))
				requireNoError(t, err)
				f.crash("a b")
				f.register(successor)
				f.expect(successor)
				f.close(successor)
				// The members discard their tombstones within 15 minutes.
				<-time.After(longtest.PickQuick(time.Second, 15*time.Minute))
				f.expect("")
				defer f.restartMembers().Close()
				f.expect("")
			})
		})
	}
}

func TestWatchersAgreeOnInstancesUnderRandomChangesAndCrashes(t *testing.T) {
	longtest.Require(t)
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		random := rand.New(rand.NewPCG(1, 2))
		states := make(map[string]string)
		for step := range 40 {
			action := []string{"register", "register", "crash", "delete", "close",
				"fail"}[random.IntN(6)]
			var crashing []string
			for _, n := range random.Perm(6)[:1+random.IntN(6)] {
				id := string(rune('a' + n))
				if (f.sessions[id] == nil) != (action == "register") {
					continue
				}
				if action == "crash" {
					if crashing = append(crashing, id); states[id] == "fail" {
						continue
					}
				} else {
					map[string]func(string){
						"register": f.register, "delete": f.delete, "close": f.close, "fail": f.fail,
					}[action](id)
				}
				states[id] = action
			}
			f.crash(strings.Join(crashing, " "))
			got := strings.Fields(f.observe())
			for id, state := range states {
				if slices.Contains(got, id) != (state == "register") ||
					slices.Contains(got, id+"!") && state != "crash" {
					t.Fatalf("step %d: ready instances are %v, after %v", step, got, states)
				}
			}
		}
	})
}

func TestEmptyServicesAreDeleted(t *testing.T) {
	t.Parallel()
	withLossFixture(t, "/services/team/api", func(t *testing.T, f *lossFixture) {
		ctx, n := t.Context(), f.Node(0)
		f.register("a")
		_, err := n.Put(ctx, "/services/foreign", nil)
		requireNoError(t, err)
		requireNoError(t, servicedir.Create(ctx, n.Tier(), "/services/locked"))
		_, err = tiers.Do(ctx, n.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/services/locked", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}},
		}}})
		requireNoError(t, err)
		directory := discovery.NewDirectory(f.agent, "/services", 10)
		defer directory.Close()
		expectNames := func(want ...string) {
			t.Helper()
			<-time.After(5 * cleanInterval)
			if names, err := directory.Names(ctx); !slices.Equal(names, want) {
				t.Errorf("services are %v, %v; want %v", names, err, want)
			}
		}
		expectNames("foreign", "locked", "team", "team/api")
		team, release, err := directory.Use(ctx, "team")
		requireNoError(t, err)
		if release(); team.Set().Len() != 0 {
			t.Errorf("the nested service appears as an instance: %v", team.Instances())
		}
		f.close("a")
		expectNames("foreign", "locked")
	})
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
