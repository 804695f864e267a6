package strong

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// longestWriteOutage writes sequentially through m while f runs, and returns the longest interval
// without an acknowledged write.
func longestWriteOutage(t *testing.T, m *member, f func()) time.Duration {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	longest := make(chan time.Duration)
	go func() {
		var worst time.Duration
		last := time.Now()
		for ctx.Err() == nil {
			_, err := tiers.Do(ctx, m.tier, tiers.Txn{Ops: []tiers.Op{set("/x", "v")}})
			now := time.Now()
			if err == nil || ctx.Err() != nil {
				worst, last = max(worst, now.Sub(last)), now
			}
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
			}
		}
		longest <- worst
	}()
	<-time.After(time.Second)
	f()
	<-time.After(5 * time.Second)
	cancel()
	return <-longest
}

// maxTerm returns the highest term of any running member.
func (c *cluster) maxTerm() (terms uint64) {
	for _, m := range c.members {
		if m.tier != nil {
			terms = max(terms, m.tier.raft.CurrentTerm())
		}
	}
	return terms
}

func TestFailoverTakesOneFastElection(t *testing.T) {
	longtest.Require(t)
	for _, test := range []struct {
		name    string
		members int
		fault   func(c *cluster, leader *member)
		within  time.Duration // the longest acceptable write outage
	}{
		{"killed", 3, func(c *cluster, leader *member) { c.stop(leader) }, 100 * time.Millisecond},
		{
			"killed of five", 5, func(c *cluster, leader *member) { c.stop(leader) },
			100 * time.Millisecond,
		},
		{"hung", 3, func(c *cluster, leader *member) {
			for _, m := range c.others(leader) {
				c.net.Partition([]string{leader.ip}, []string{m.ip})
			}
		}, 450 * time.Millisecond},
		{"hung of five, with a stopped follower", 5, func(c *cluster, leader *member) {
			c.stop(c.others(leader)[3])
			for _, m := range c.others(leader) {
				c.net.Partition([]string{leader.ip}, []string{m.ip})
			}
		}, 450 * time.Millisecond},
		{"handed over", 3, func(c *cluster, leader *member) {
			if err := leader.tier.Handover(c.t.Context()); err != nil {
				c.t.Error(err)
			}
		}, 100 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, test.members)
				c.net.SetDelay(100*time.Microsecond, time.Millisecond)
				c.form()
				leader := c.leader("")
				m := c.others(leader)[0]
				m.do(t, 0, create("/x", "", tiers.Persistent))
				before := c.maxTerm()
				worst := longestWriteOutage(t, m, func() { test.fault(c, leader) })
				if worst > test.within {
					t.Errorf(
						"%v without an acknowledged write, want at most %v", worst, test.within,
					)
				}
				if n := c.maxTerm() - before; n != 1 {
					t.Errorf("failover took %d terms, want 1", n)
				}
				time.Sleep(m.tier.cfg.stallTimeout()) // a partitioned leader then steps down
				if now := c.leader(""); now == leader && test.name != "handed over" {
					t.Error("the failed member is still the leader, want another one")
				}
			})
		})
	}
}

func TestPartitionedFollowerDoesNotDeposeLeader(t *testing.T) {
	longtest.Require(t)
	for _, test := range []struct {
		name string
		cut  func(c *cluster, leader, victim, other *member)
	}{
		{"isolated", func(c *cluster, leader, victim, other *member) {
			c.net.Partition([]string{victim.ip}, []string{leader.ip, other.ip})
		}},
		{
			"partitioned from the leader",
			func(c *cluster, leader, victim, _ *member) {
				c.net.Partition([]string{victim.ip}, []string{leader.ip})
			},
		},
		{
			"cannot receive from the leader",
			func(c *cluster, leader, victim, _ *member) { c.net.Cut(leader.ip, victim.ip) },
		},
		{
			"cannot send to the leader",
			func(c *cluster, leader, victim, _ *member) { c.net.Cut(victim.ip, leader.ip) },
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.form()
				leader := c.leader("")
				others := c.others(leader)
				leader.do(t, 0, create("/x", "", tiers.Persistent))
				before := c.maxTerm()
				worst := longestWriteOutage(t, others[1], func() {
					test.cut(c, leader, others[0], others[1])
					<-time.After(6 * time.Second)
				})
				c.net.Heal()
				<-time.After(5 * time.Second)
				if worst > 100*time.Millisecond {
					t.Errorf("longest write outage = %v, want at most 100ms", worst)
				}
				if n := c.maxTerm() - before; n != 0 {
					t.Errorf("the partition caused %d elections, want 0", n)
				}
			})
		})
	}
}

// A hung leader is replaced just as quickly if the previous leader has only just resumed.
func TestConsecutiveHungLeadersAreReplacedQuickly(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.net.SetDelay(100*time.Microsecond, time.Millisecond)
		c.form()
		c.leader("").do(t, 0, create("/x", "", tiers.Persistent))
		for i := range 20 {
			leader := c.leader("")
			writer := c.others(leader)[0]
			// Reuse the same writer where possible, so that its unanswered requests accumulate.
			for m := range c.members {
				if c.members[m] != leader {
					writer = c.members[m]
				}
			}
			c.net.Freeze(leader.ip)
			begin := time.Now()
			written := writer.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", "v")}})
			for !slices.ContainsFunc(
				c.others(leader), func(m *member) bool { return m.tier.leaderTerm() != 0 },
			) {
				if time.Since(begin) > time.Minute {
					t.Fatalf("hung leader %d: no successor within a minute", i)
				}
				<-time.After(time.Millisecond)
			}
			if took := time.Since(begin); took > 450*time.Millisecond {
				t.Errorf("hung leader %d: failover took %v, want at most 450ms", i, took)
			}
			if _, err := written.Wait(t.Context()); err != nil ||
				time.Since(begin) > 550*time.Millisecond {
				t.Errorf("hung leader %d: write returned after %v with %v, want success within 550ms",
					i, time.Since(begin), err)
			}
			if i%2 > 0 {
				// Let the old leader step down and reject its pending requests.
				<-time.After(400 * time.Millisecond)
			}
			c.net.Thaw(leader.ip)
			<-time.After(time.Duration(i%5) * 10 * time.Millisecond)
			for leader.tier.leaderTerm() != 0 {
				<-time.After(time.Millisecond)
			}
		}
	})
}

// With up to 40 ms of latency between three sites, the failure timeout adapts to the round-trip
// time. A healthy leader stays, and a hung one is replaced.
func TestFailureTimeoutAdaptsToWANLatency(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.net.SetDelay(18*time.Millisecond, 40*time.Millisecond)
		c.form()
		leader := c.leader("")
		m := c.others(leader)[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		before := c.maxTerm()
		if worst := longestWriteOutage(t, m,
			func() { <-time.After(time.Minute) }); worst > 500*time.Millisecond {
			t.Errorf("longest write outage without faults = %v, want at most 500ms", worst)
		}
		if n := c.maxTerm() - before; n != 0 {
			t.Errorf("%d elections without faults, want 0", n)
		}
		if bound, rtt := m.tier.elections.detector.timings(); rtt < 40*time.Millisecond ||
			bound < 4*rtt || bound > 500*time.Millisecond {
			t.Errorf("timeout = %v with an RTT of %v, want an RTT of at least 40ms and a timeout from 4 RTTs to 500ms",
				bound, rtt)
		}
		worst := longestWriteOutage(
			t, m,
			func() {
				c.net.Partition(
					[]string{leader.ip}, []string{c.others(leader)[0].ip, c.others(leader)[1].ip},
				)
			},
		)
		if worst > 1200*time.Millisecond {
			t.Errorf("write outage after losing the leader's site = %v, want at most 1.2s", worst)
		}
	})
}

func TestDetectorDiscardsOnlyLongRoundTripsOfLateProcess(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, tc := range []struct {
		name            string
		rtt, tick, want time.Duration
	}{
		{"late ticks", 400 * ms, 200 * ms, 1600 * ms},
		{"reply before the late tick", 400 * ms, time.Hour, 1600 * ms},
		{"pause of MaxHeartbeat", 2000 * ms, 2000 * ms, 2000 * ms},
		{"long pause", 2001 * ms, 2000 * ms, 300 * ms},
		{"reply before the tick after a long pause", 3000 * ms, time.Hour, 300 * ms},
		{"slow link", 3000 * ms, 50 * ms, 2000 * ms},
	} {
		sent, e := time.Now(), epoch{"m1", 3}
		d := newDetector(200*ms, 2*time.Second, sent)
		for elapsed := time.Duration(0); elapsed <= tc.rtt; elapsed += tc.tick {
			d.tick(e, sent.Add(elapsed))
		}
		d.recordProbe(e, e, sent, sent.Add(tc.rtt), true, false, nil)
		if got, _ := d.timings(); got != tc.want {
			t.Errorf("%s: timeout = %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestDetectorReportsLeaderFailure(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	now := time.Now()
	d := newDetector(200*ms, 2*time.Second, now)
	e := epoch{"m1", 3}
	failed := func() bool { g, _ := d.leaderFailed(e, now); return g }
	advance := func(by time.Duration, respond func(sent time.Time)) {
		for end := now.Add(by); now.Before(end); {
			now = now.Add(d.interval)
			if d.tick(e, now) && respond != nil {
				respond(now)
			}
		}
	}
	confirm := func(sent time.Time) { d.recordProbe(e, e, sent, sent.Add(ms), true, false, nil) }
	advance(time.Second, confirm)
	if failed() {
		t.Error("leaderFailed = true for a responsive leader, want false")
	}
	advance(280*ms, nil)
	if failed() {
		t.Error("leaderFailed = true before the timeout, want false")
	}
	advance(60*ms, nil)
	if !failed() {
		t.Error("leaderFailed = false after the timeout, want true")
	}
	// A pause of this process does not count against the leader.
	advance(100*ms, confirm)
	now = now.Add(time.Minute)
	advance(200*ms, nil)
	if failed() {
		t.Error("leaderFailed = true after a local pause, want false")
	}
	d.recordProbe(e, e, now.Add(-30*time.Second), now, true, false, nil)
	if _, rtt := d.timings(); rtt > ms {
		t.Errorf("RTT after a local pause = %v, want at most 1ms", rtt)
	}
	advance(100*ms, confirm)
	// A response from a previous leader does not affect the timing of the current one.
	old := e
	e = epoch{"m2", 4}
	advance(20*ms, nil)
	d.recordProbe(old, e, now.Add(-time.Second), now, true, false, nil)
	d.inFlight++
	// The leader has changed again, but no tick has observed that yet.
	d.recordProbe(e, epoch{"m1", 5}, now.Add(-time.Second), now, true, false, nil)
	if bound, rtt := d.timings(); bound != 300*ms || rtt != ms {
		t.Errorf("timeout = %v, RTT = %v after a previous leader's late response; want 300ms, 1ms",
			bound, rtt)
	}
	d.recordProbe(e, e, now, now, false, true, errors.New("refused"))
	if !failed() {
		t.Error("leaderFailed = false after a refused connection, want true")
	}
	advance(20*ms, confirm)
	if failed() {
		t.Error("leaderFailed = true after a successful probe, want false")
	}
	d.recordProbe(e, e, now, now, false, false, nil)
	if !failed() {
		t.Error("leaderFailed = false after the member denied being the leader, want true")
	}
	// Long round trips increase the timeout.
	advance(20*ms, func(now time.Time) { d.recordProbe(e, e, now.Add(-200*ms), now, true, false, nil) })
	if bound, _ := d.timings(); bound != 800*ms {
		t.Errorf("timeout with an RTT of 200ms = %v, want 800ms", bound)
	}
	advance(40*time.Second, confirm)
	if bound, _ := d.timings(); bound != 300*ms {
		t.Errorf("timeout after the RTT recovered = %v, want 300ms", bound)
	}
	e = epoch{"", 4}
	advance(200*ms, nil)
	if !failed() {
		t.Error("leaderFailed = false without a leader, want true")
	}
}

// A member that restarts after a minute of downtime counts toward the quorum within 500 ms.
func TestRestartedMemberRejoinsQuorumQuickly(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		others := c.others(leader)
		leader.do(t, 0, create("/x", "", tiers.Persistent))
		c.stop(others[0])
		for range 60 {
			leader.do(t, 0, set("/x", "v"))
			<-time.After(time.Second)
		}
		c.start(others[0])
		<-time.After(500 * time.Millisecond)
		c.stop(others[1])
		begin := time.Now()
		leader.do(t, 0, set("/x", "w"))
		if d := time.Since(begin); d > 200*time.Millisecond {
			t.Errorf("write took %v, want at most 200ms", d)
		}
	})
}

// The cluster elects a leader even if slow disks make an election outlast Raft's initial timeout.
func TestElectionSucceedsOnSlowDisks(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for _, m := range c.members {
			c.stop(m)
			m.stores.Stable = slowStable{m.stores.Stable, 400 * time.Millisecond}
			c.start(m)
		}
		c.form()
		m := c.others(c.leader(""))[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		if worst := longestWriteOutage(
			t, m, func() { c.stop(c.leader("")); <-time.After(20 * time.Second) },
		); worst > 15*time.Second {
			t.Errorf("longest write outage = %v, want at most 15s", worst)
		}
	})
}

// slowStable delays each write to the stable store by d.
type slowStable struct {
	raft.StableStore
	d time.Duration
}

func (s slowStable) Set(k, v []byte) error {
	<-time.After(s.d)
	return s.StableStore.Set(k, v)
}

func (s slowStable) SetUint64(k []byte, v uint64) error {
	<-time.After(s.d)
	return s.StableStore.SetUint64(k, v)
}
