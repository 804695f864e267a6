//go:build integration || long

package strata_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/session"
)

// layout describes a cluster for the liveness tests.
type layout struct {
	name    string
	members int
	role    coord.Role
	tls     bool
	timeout time.Duration // of sessions; if zero, the default
}

var layouts = []layout{
	{name: "three", members: 3},
	{name: "five with TLS", members: 5, tls: true},
	{name: "auto", members: 3, role: coord.Auto},
}

// degradable is a cluster with one agent, whose disks and links a test can slow down.
type degradable struct {
	*coordtest.Cluster
	net      *simnet.Net
	machines []*clustertest.Machine // of the members
	clients  []client               // the members, and then the agent
	leader   int                    // before the fault
}

func newDegradable(t *testing.T, l layout) *degradable {
	d := new(degradable)
	files := func(string, bool) coord.TLS { return coord.TLS{} }
	if l.tls {
		ca := must(certs.NewFolder(t.TempDir(), certs.Year, nil))
		files = func(name string, member bool) coord.TLS {
			check(errOf2(ca.Add(certs.Holder{Name: name, Member: member}, 24*time.Hour)))
			dir := filepath.Dir(ca.CertFile(name))
			return coord.TLS{Cert: ca.CertFile(name), Key: filepath.Join(dir, certs.KeyName),
				CA: filepath.Join(dir, certs.CAName)}
		}
	}
	d.Cluster = seeded.NewCluster(t, l.members, coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.Role, cfg.TLS, cfg.SessionTimeout = l.role, files(cfg.Name, true), l.timeout
		if l.timeout > 0 && l.timeout < 4*time.Second {
			cfg.Tick = 200 * time.Millisecond
		}
		d.machines = append(d.machines, cfg.Network.(*clustertest.Machine))
	}))
	for i := range l.members {
		d.clients = append(d.clients, d.Node(i))
	}
	d.clients = append(d.clients, d.Agent(d.AddAgent(func(cfg *agent.Config) {
		f := files("app", false)
		cfg.TLS, cfg.SessionTimeout = agent.TLS{Cert: f.Cert, Key: f.Key, CA: f.CA}, l.timeout
	})))
	time.Sleep(3 * time.Second) // with Role Auto, the last instance is promoted meanwhile
	d.net, d.leader = d.machines[0].Net, d.Leader()
	return d
}

func (d *degradable) follower() int { return (d.leader + 1) % len(d.machines) }

func (d *degradable) setRoundTrip(rtt time.Duration) { d.SetLatency(rtt/2, rtt/2) }

// slowDisks delays one in n fsyncs of every member. The stable store needs two for a write.
func (d *degradable) slowDisks(delay time.Duration, n int) {
	perCall := map[simdisk.Op]int{simdisk.AppendLog: 1, simdisk.Probe: 1, simdisk.WriteStable: 2}
	for _, m := range d.machines {
		var fsyncs atomic.Int64
		fsyncs.Store(rand.Int64N(int64(n)))
		m.Disk().SetHooks(simdisk.Hooks{Intercept: func(c simdisk.Call) (i simdisk.Injection) {
			for range perCall[c.Op] {
				if !c.Done && fsyncs.Add(1)%int64(n) == 0 {
					i.Delay += delay
				}
			}
			return i
		}})
	}
}

// dropLargePackets stalls each connection of the leader at its first large write.
func (d *degradable) dropLargePackets() {
	leader := d.Host(d.leader)
	d.net.SetTaps(func(dialer, listener string) simnet.Tap {
		return func(data []byte, _ bool) time.Duration {
			if (dialer == leader || listener == leader) && len(data) > 3000 {
				return 2 * time.Minute
			}
			return 0
		}
	})
	for _, m := range d.machines {
		d.net.Reset(leader, m.IP)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, _ = d.clients[d.leader].Put(ctx, "/document", make([]byte, 4000))
}

// degradation is a fault under which a majority can still communicate and write.
type degradation struct {
	name      string
	inject    func(*degradable)
	elections uint64        // the most that may happen
	pause     time.Duration // the longest that a client may go without a success
	// If failover is set, the leader's own application is exempt, and requests in flight may fail.
	failover bool
	timeout  time.Duration // of sessions; if zero, the default
	status   string        // what the leader's status must name
}

var degradations = []degradation{
	{name: "one fsync in five takes 700ms", pause: 4 * time.Second, status: "disk of member",
		inject: func(d *degradable) { d.slowDisks(700*time.Millisecond, 5) }},
	{name: "every fsync takes 1.2s", pause: 13 * time.Second,
		inject: func(d *degradable) { d.slowDisks(1200*time.Millisecond, 1) }},
	{name: "round trip of 700ms", pause: 7 * time.Second, status: "link from member",
		inject: func(d *degradable) { d.setRoundTrip(700 * time.Millisecond) }},
	{name: "round trip of 1.5s", pause: 14 * time.Second, timeout: 20 * time.Second,
		inject: func(d *degradable) { d.setRoundTrip(1500 * time.Millisecond) }},
	{name: "packet loss", pause: 5 * time.Second, elections: 1, inject: func(d *degradable) {
		d.setRoundTrip(80 * time.Millisecond)
		d.net.SetLoss(0.05)
	}},
	{name: "follower partitioned from the leader", pause: 10 * time.Second, elections: 1,
		inject: func(d *degradable) {
			d.Cut(d.leader, d.follower())
			d.Cut(d.follower(), d.leader)
		}},
	{name: "leader's disk hangs", pause: 9 * time.Second, elections: 1, failover: true,
		inject: func(d *degradable) { d.machines[d.leader].Disk().Set(simdisk.Faults{Stall: true}) }},
	{name: "leader loses large packets", pause: 20 * time.Second, elections: 1, failover: true,
		inject: (*degradable).dropLargePackets},
	{name: "leader crashes on slow disks", pause: 6 * time.Second, elections: 1, failover: true,
		inject: func(d *degradable) {
			d.slowDisks(300*time.Millisecond, 1)
			time.Sleep(3 * time.Second)
			d.Crash(d.leader)
		}},
	{name: "leader restarts on slow links", pause: 25 * time.Second, elections: 1, failover: true,
		timeout: 30 * time.Second, inject: func(d *degradable) {
			d.setRoundTrip(700 * time.Millisecond)
			time.Sleep(5 * time.Second)
			d.Crash(d.leader)
			time.Sleep(10 * time.Second)
			d.Restart(d.leader)
			d.WaitReady()
		}},
}

// While a majority can communicate and write, requests succeed, elections are rare, and no live
// client loses its lock or its registration.
func TestDegradedClusterKeepsServing(t *testing.T) {
	for _, l := range longtest.Pick(layouts[:1], layouts) {
		for _, fault := range degradations {
			t.Run(l.name+"/"+fault.name, func(t *testing.T) {
				l.timeout = fault.timeout
				faketime.Test(t, func(t *testing.T) { checkLiveness(t, newDegradable(t, l), fault) })
			})
		}
	}
}

func checkLiveness(t *testing.T, d *degradable, fault degradation) {
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	applications := 0
	for i, c := range d.clients {
		if i == d.leader && fault.failover {
			continue
		}
		applications++
		held := must(lock.New(c, fmt.Sprint("/locks/", i)).Acquire(ctx))
		instance := discovery.Instance{Addr: d.Host(i) + ":80"}
		defer must(discovery.Register(ctx, c, "/services/api", instance)).Abandon()
		path := fmt.Sprint("/load", i)
		must(c.Put(ctx, path, nil))
		load.Go(func() {
			var longest time.Duration
			for n, last := 0, time.Now(); ctx.Err() == nil; n++ {
				var err error
				if n%2 == 0 {
					_, err = c.Put(ctx, path, five)
				} else {
					_, _, err = c.Get(ctx, path)
				}
				longest = max(longest, time.Since(last))
				if err == nil && (n%2 == 0 || !fault.failover) {
					last = time.Now()
				} else if err != nil && ctx.Err() == nil && !fault.failover {
					t.Errorf("request of node %d = %v, want success", i, err)
					return
				}
				time.Sleep(200 * time.Millisecond)
			}
			if longest > fault.pause {
				t.Errorf("longest pause of node %d = %v, want at most %v", i, longest, fault.pause)
			}
			if lost := held.State().Lost; lost != nil {
				t.Errorf("node %d: %s", i, lost.Story())
			}
			_ = released(held, nil)
		})
	}
	observer := d.Node(d.follower())
	before := observer.Status().Term
	time.Sleep(time.Second)
	fault.inject(d)
	time.Sleep(28 * time.Second)
	if got := observer.Status().Term - before; got > fault.elections {
		t.Errorf("elections = %d, want at most %d", got, fault.elections)
	}
	if names, err := observer.Children(ctx, "/services/api"); len(names) != applications {
		t.Errorf("registrations = %v, %v, want %d", names, err, applications)
	}
	if fault.status != "" {
		if slow := d.Node(d.leader).Status().Slow; !strings.Contains(fmt.Sprint(slow), fault.status) {
			t.Errorf("Status().Slow = %q, want %q", slow, fault.status)
		}
	}
	d.machines[d.leader].Disk().Set(simdisk.Faults{})
	d.slowDisks(0, 1)
	d.setRoundTrip(time.Millisecond)
	d.Heal()
}

// The leader can meet the first spike of equally slow disks, while its followers still look fast.
func TestLeaderOutlastsSingleSlowFsync(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := newDegradable(t, layouts[0])
		leader := d.Node(d.leader)
		before := leader.Status().Term
		var spiked atomic.Bool
		d.machines[d.leader].Disk().SetHooks(simdisk.Hooks{
			Intercept: func(c simdisk.Call) (i simdisk.Injection) {
				if c.Op == simdisk.AppendLog && !spiked.Swap(true) {
					i.Delay = 700 * time.Millisecond
				}
				return i
			},
		})
		must(leader.Put(t.Context(), "/a", nil))
		if got := leader.Status().Term; got != before {
			t.Errorf("term = %d, want %d", got, before)
		}
	})
}

func TestSlowLeaderStaysIfQuorumNeedsItsDisk(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := newDegradable(t, layouts[0])
		leader, disk := d.Node(d.leader), d.machines[d.leader].Disk()
		before := leader.Status().Term
		d.Crash(d.follower())
		disk.Set(simdisk.Faults{Stall: true})
		time.AfterFunc(1500*time.Millisecond, func() { disk.Set(simdisk.Faults{}) })
		must(leader.Put(t.Context(), "/a", nil))
		if got := leader.Status().Term; got != before {
			t.Errorf("term = %d, want %d", got, before)
		}
	})
}

func TestSessionsSurviveOutageOfWholeNetwork(t *testing.T) {
	for _, l := range longtest.Pick(layouts[:1], layouts) {
		t.Run(l.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				d, ctx := newDegradable(t, l), t.Context()
				var sessions []*session.Session
				for i, c := range d.clients {
					sessions = append(sessions, must(c.Session(ctx)))
					instance := discovery.Instance{Addr: d.Host(i) + ":80"}
					defer must(discovery.Register(ctx, c, "/services/api", instance)).Abandon()
				}
				for i := range d.clients {
					d.Isolate(i)
				}
				time.Sleep(25 * time.Second)
				d.Heal()
				time.Sleep(20 * time.Second)
				if names, err := d.Node(0).Children(ctx, "/services/api"); len(names) != len(sessions) {
					t.Errorf("registrations = %v, %v, want %d", names, err, len(sessions))
				}
				for i, s := range sessions {
					if err := s.Standing().Ended; err != nil {
						t.Errorf("session of node %d ended: %v", i, err)
					}
				}
			})
		})
	}
}

// These are the timeouts that docs/internals/timeouts.md publishes.
func TestShortSessionsSurviveLossOfLeadersSite(t *testing.T) {
	longtest.Search(t)
	const ms, rounds = time.Millisecond, 20
	for rtt, timeout := range map[time.Duration]time.Duration{
		2 * ms: 700 * ms, 30 * ms: 800 * ms, 60 * ms: 900 * ms, 100 * ms: 1500 * ms, 200 * ms: 2800 * ms,
	} {
		lost := 0
		for range rounds {
			faketime.Test(t, func(t *testing.T) { lost += locksLostWithLeadersSite(t, rtt, timeout) })
		}
		t.Logf("round trip %v, timeout %v: %d of %d holders lost their lock", rtt, timeout, lost, 2*rounds)
		if lost > 2*rounds/20 {
			t.Errorf("round trip %v: %d locks lost, want at most 5%%", rtt, lost)
		}
	}
}

func locksLostWithLeadersSite(t *testing.T, rtt, timeout time.Duration) (lost int) {
	d := newDegradable(t, layout{members: 3, timeout: timeout})
	d.setRoundTrip(rtt)
	var locks []*lock.Held
	for i := range 3 {
		if i != d.leader {
			locks = append(locks, must(lock.New(d.clients[i], fmt.Sprint("/locks/", i)).Acquire(t.Context())))
		}
	}
	time.Sleep(2*time.Second + rand.N(time.Second))
	d.Isolate(d.leader)
	time.Sleep(2 * timeout)
	for _, held := range locks {
		if held.Release(t.Context()) != nil {
			lost++
		}
	}
	return lost
}
