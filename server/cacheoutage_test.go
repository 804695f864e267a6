package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

const (
	instancePath, settingPath = "/services/api/a", "/config/app/a"
	outageMembers             = 3
	// noWait is far below every timer on which a cached read could wait.
	noWait = 10 * time.Millisecond
)

// outage is a cluster with one agent, which caches instancePath and settingPath and has one client.
type outage struct {
	simulation
	t      *testing.T
	agent  int
	conn   *zkclient.Conn
	events chan jute.WatcherEvent
}

// runOutage runs a test with a directly connected agent, and with one that can reach only a relay.
func runOutage(t *testing.T, name string, test func(*outage)) {
	for relays, topology := range []string{"direct", "relay"}[:longtest.PickQuick(1, 2)] {
		t.Run(name+"/"+topology, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { test(newOutage(t, relays)) })
		})
	}
}

func newOutage(t *testing.T, relays int) *outage {
	s := newSimulation(t, sessionorder.Scenario{
		Members: outageMembers, Relays: relays, Agents: 1, Mirror: []string{"/config/app", "/services/api"},
	})
	o := &outage{simulation: s, t: t, agent: outageMembers + relays, events: make(chan jute.WatcherEvent, 8)}
	for member := range outageMembers * relays {
		s.net.Cut(s.Host(o.agent), s.Host(member))
	}
	for _, path := range []string{instancePath, settingPath, "/services/other/a", "/strong"} {
		s.put(t, 0, path, "old")
	}
	s.net.SetDelay(time.Microsecond, time.Microsecond)
	<-time.After(5 * time.Second)
	var err error
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, o.agent) }
	o.conn, err = zkclient.Dial(t.Context(), dial, "", zkclient.Session{Timeout: 30 * time.Second})
	if err != nil {
		t.Fatalf("connect to the agent: %v", err)
	}
	t.Cleanup(o.conn.Close)
	o.conn.OnEvent(func(e jute.WatcherEvent) { o.events <- e })
	// Begin just after a periodic batch, so that the next one cannot hide a missing progress
	// report.
	<-time.After(time.Until(time.Now().Truncate(time.Second).Add(2050 * time.Millisecond)))
	return o
}

// memberOf returns the index of the member to which an agent or relay is connected.
func (o *outage) withoutClient(node int) int {
	for i := range outageMembers {
		if memberName(i) == o.Agent(node).Member() {
			return i
		}
	}
	o.t.Fatalf("node %d is connected to %q, want a member", node, o.Agent(node).Member())
	return 0
}

// kill crashes a member, whose host then refuses connections.
func (o *outage) kill(member int) {
	o.Crash(member)
	o.net.Up(o.Host(member))
}

func (o *outage) silence(member int) { o.t.Cleanup(o.Pause(member)) }

// get returns the response to a getData, which must succeed in less than limit.
func (o *outage) get(path string, watch bool, limit time.Duration) []byte {
	o.t.Helper()
	start := time.Now()
	r := o.conn.Do(o.t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: watch})
	took := time.Since(start)
	if !r.OK() || took >= limit {
		o.t.Errorf("getData %s = %v after %v, want success within %v", path, &r, took, limit)
	}
	o.t.Logf("getData %s took %v", path, took)
	return r.Body
}

// submit starts a create or a delete through the agent's Go API.
func (o *outage) submit(kind tiers.OpKind, path string) *tiers.Pending {
	op := tiers.Op{Kind: kind, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion}
	return o.Agent(o.agent).Tier().Submit(o.t.Context(), tiers.Txn{Ops: []tiers.Op{op}})
}

func (o *outage) write(kind tiers.OpKind, path string, want error) {
	o.t.Helper()
	if _, err := o.submit(kind, path).Wait(o.t.Context()); !errors.Is(err, want) {
		o.t.Fatalf("%v %s: %v, want %v", kind, path, err, want)
	}
}

// fire makes the client receive the event for a change of path. A feed pauses after each update, so
// a change of a sibling keeps this one from reaching the cache for another millisecond.
func (o *outage) fire(path string) {
	o.t.Helper()
	o.get(path, true, noWait)
	member := o.withoutClient(o.agent)
	o.put(o.t, member, path+"-sibling", "")
	synctest.Wait()
	o.put(o.t, member, path, "new")
	select {
	case <-o.events:
	case <-time.After(5 * time.Second):
		o.t.Fatalf("got no event, want one for %s", path)
	}
}

func TestCachedReadDoesNotWaitIfCacheHasSessionPosition(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for name, before := range map[string]func(*outage){
		"eventual event":         func(o *outage) { o.fire(instancePath) },
		"event in other subtree": func(o *outage) { o.fire("/services/other/a") },
		"strong event":           func(o *outage) { o.fire("/strong") },
		"strong read": func(o *outage) {
			o.put(o.t, 0, "/strong", "new")
			o.get("/strong", false, noWait)
		},
		"recreated sibling": func(o *outage) {
			for _, kind := range []tiers.OpKind{tiers.OpCreate, tiers.OpDelete, tiers.OpCreate} {
				o.write(kind, "/services/api/b", nil)
			}
		},
		"rejected write": func(o *outage) {
			o.put(o.t, o.withoutClient(o.agent), "/services/other/a", "new")
			o.write(tiers.OpCreate, instancePath, tiers.ErrNodeExists)
		},
	} {
		runOutage(t, name, func(o *outage) {
			before(o)
			<-time.After(100 * time.Millisecond)
			for member := range outageMembers {
				o.silence(member)
			}
			o.get(instancePath, false, noWait)
			o.get(settingPath, false, noWait)
		})
	}
}

// The members fail before the agent could request a progress report.
func TestRereadAfterEventAdvancesUnchangedSubtrees(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/strong", "/services/other/a"} {
		faketime.Test(t, func(t *testing.T) {
			o := newOutage(t, 0)
			o.fire(path)
			<-time.After(5 * time.Millisecond)
			o.get(path, true, noWait)
			for member := range outageMembers {
				o.silence(member)
			}
			<-time.After(100 * time.Millisecond)
			o.get(instancePath, false, noWait)
			o.get(settingPath, false, noWait)
		})
	}
}

// memberFaults maps each way in which a member can fail to the limit for a cached read.
var memberFaults = map[string]struct {
	inject func(*outage, int)
	limit  time.Duration
}{"refused": {(*outage).kill, time.Second}, "silent": {(*outage).silence, 4 * time.Second}}

func TestCacheThatLostBatchIsServedSoonAfterMembersFail(t *testing.T) {
	for name, fault := range memberFaults {
		for i, path := range []string{instancePath, settingPath} {
			for _, failed := range []int{2, 3} {
				if longtest.Level1() && (failed != 2+i || (failed == 2) != (name == "silent")) {
					continue
				}
				runOutage(t, fmt.Sprint(name, failed, path), func(o *outage) {
					first := o.withoutClient(o.agent)
					o.fire(path)
					for i := range failed {
						fault.inject(o, (first+i)%outageMembers)
					}
					o.get(path, true, fault.limit)
				})
			}
		}
	}
}

func TestCachedReadAfterUnansweredWriteIsServedSoonAfterMembersFail(t *testing.T) {
	for name, fault := range memberFaults {
		for i, path := range []string{"/services/api/b", "/strong/b"} {
			for _, failed := range []int{2, 3} {
				if longtest.Level1() && (failed != 2+i || (failed == 2) != (name == "refused")) {
					continue
				}
				runOutage(t, fmt.Sprint(name, failed, path), func(o *outage) {
					first := o.withoutClient(o.agent)
					for i := range failed {
						fault.inject(o, (first+i)%outageMembers)
					}
					replies := make(chan zkclient.Reply, 1)
					op := createOp(path, false)
					o.conn.Send(op.Op, op.Append(nil), func(r zkclient.Reply) { replies <- r })
					o.get(settingPath, false, fault.limit)
					if r := <-replies; r.Code != jute.CodeConnectionLoss && (failed == 3 || !r.OK()) {
						o.t.Errorf("create %s = %v, want ConnectionLoss", path, &r)
					}
				})
			}
		}
	}
}

func TestWriteOutlastsShortOutageIfNoCachedReadWaits(t *testing.T) {
	runOutage(t, "beside another session's read", func(o *outage) {
		other := o.connect(o.t, o.agent, zkclient.Session{})
		for member := range outageMembers {
			o.kill(member)
		}
		replies, op := make(chan zkclient.Reply, 1), createOp("/services/api/b", false)
		other.Send(op.Op, op.Append(nil), func(r zkclient.Reply) { replies <- r })
		o.conn.Send(op.Op, op.Append(nil), func(zkclient.Reply) {})
		o.get(settingPath, false, time.Second)
		for member := range outageMembers {
			o.Restart(member)
		}
		if r := <-replies; !r.OK() {
			o.t.Errorf("create = %v, want success", &r)
		}
	})
}

func TestOfflineAgentAcceptsClientsImmediately(t *testing.T) {
	for name, fault := range memberFaults {
		runOutage(t, name, func(o *outage) {
			previous := o.connect(o.t, o.agent, zkclient.Session{})
			wantCode(o.t, previous, createOp("/services/api/b", true), jute.CodeOK)
			<-time.After(2 * time.Second)
			previous.Close()
			for member := range outageMembers {
				fault.inject(o, member)
			}
			for _, c := range []struct {
				name    string
				session zkclient.Session
				limit   time.Duration
			}{
				{"during the failover", zkclient.Session{}, fault.limit},
				{"new", zkclient.Session{}, noWait},
				{"resumed", previous.Session(), noWait},
			} {
				start := time.Now()
				conn := o.connect(o.t, o.agent, c.session)
				wantCode(o.t, conn, jute.NodeOp{Op: jute.OpGetData, Path: settingPath, Watch: true}, jute.CodeOK)
				if took := time.Since(start); took >= c.limit {
					o.t.Errorf("%s: connect and read took %v, want less than %v", c.name, took, c.limit)
				}
			}
		})
	}
}

func TestCacheThatLostBatchIsNotServedDuringSuccessfulFailover(t *testing.T) {
	for name, fault := range memberFaults {
		runOutage(t, name, func(o *outage) {
			member := o.withoutClient(o.agent)
			o.fire(settingPath)
			fault.inject(o, member)
			if got := o.get(settingPath, false, 10*time.Second); !bytes.Contains(got, []byte("new")) {
				o.t.Errorf("getData after the event = %.8q, want the new value", got)
			}
		})
	}
}

func TestWriteResultDoesNotWaitForPeriodicBatch(t *testing.T) {
	runOutage(t, "with a Go watcher", func(o *outage) {
		err := o.Agent(o.agent).Tier().AddWatch("/services/api", tiers.ScopeRecursive, idleWatcher(0))
		if err != nil {
			o.t.Fatalf("add the watch: %v", err)
		}
		start := time.Now()
		o.put(o.t, o.withoutClient(o.agent), "/services/other/a", "new")
		o.write(tiers.OpCreate, instancePath, tiers.ErrNodeExists)
		created := o.submit(tiers.OpCreate, "/services/api/b")
		o.write(tiers.OpDelete, "/services/api/b", nil)
		<-created.Done()
		if took := time.Since(start); took >= noWait {
			o.t.Errorf("three writes took %v, want less than %v", took, noWait)
		}
	})
}

func TestPathReadOnlyInPipelinesIsCached(t *testing.T) {
	const path = "/services/other/a"
	runOutage(t, "behind a strong read", func(o *outage) {
		tier, ctx := o.Agent(o.agent).Tier(), o.t.Context()
		for range 2 {
			first := tier.Follow(ctx, tiers.Query{Path: "/strong"}, nil)
			if _, err := tier.Follow(ctx, tiers.Query{Path: path}, first).Wait(ctx); err != nil {
				o.t.Fatalf("read %s: %v", path, err)
			}
		}
		<-time.After(time.Second)
		for member := range outageMembers {
			o.kill(member)
		}
		o.get(path, false, noWait)
	})
}

// A short session makes the relay detect a pause of the member sooner, so that only it fails over.
func TestAgentLeavesRelayFeedFromOtherMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const relay = outageMembers
		o := newOutage(t, 1)
		o.get(instancePath, true, noWait)
		if _, err := o.NewSession(t.Context(), relay, 4*time.Second); err != nil {
			t.Fatalf("open a session at the relay: %v", err)
		}
		<-time.After(time.Second)
		resume := o.Pause(o.withoutClient(relay))
		o.Agent(relay).Tier().Follow(t.Context(), tiers.Query{Path: "/strong"}, nil)
		<-time.After(1800 * time.Millisecond)
		resume()
		<-time.After(time.Second)
		own, other := o.withoutClient(o.agent), o.withoutClient(relay)
		if own == other {
			t.Fatalf("the relay and the agent both use member %d, want different ones", own)
		}
		for member := range outageMembers {
			o.net.Cut(o.Host(member), o.Host(own))
		}
		o.put(t, other, instancePath, "new")
		<-time.After(100 * time.Millisecond)
		if got := o.get(instancePath, false, noWait); !bytes.Contains(got, []byte("old")) {
			t.Errorf("getData before the event = %.8q, want the old value", got)
		}

		// A longer partition would cost the member its quorum, and make the agent fail over.
		for member := range outageMembers {
			o.net.Mend(o.Host(member), o.Host(own))
		}
		o.put(t, own, "/services/api/b", "")
		<-time.After(3 * time.Second)
		if a, r := o.withoutClient(o.agent), o.withoutClient(relay); a != own || r != other {
			t.Fatalf("members of the agent and the relay = %d and %d, want %d and %d", a, r, own, other)
		}
		// The cache holds back the relay's batches, so only a feed from the member can supply b.
		o.silence(own)
		o.get("/services/api/b", false, noWait)
	})
}
