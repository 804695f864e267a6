package strong

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// idleCluster returns three members that have been idle for two seconds.
func idleCluster(t *testing.T) *cluster {
	c := newCluster(t, 3)
	c.net.SetDelay(100*time.Microsecond, time.Millisecond)
	c.form()
	<-time.After(2 * time.Second)
	return c
}

// Every message wakes up two processes, so messages determine the CPU cost of an idle cluster.
func TestIdleClusterStaysWithinMessageBudget(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		// Per second, a follower answers 1 heartbeat, 3 empty appends and up to 5 term checks. It
		// sends up to 5 ReadIndex requests and 10 probes.
		const seconds, budget = 20, 26
		c := idleCluster(t)
		leader := c.leader("")
		before := make(map[*member]int64)
		for _, m := range c.members {
			before[m] = c.net.Writes(m.ip)
		}
		<-time.After(seconds * time.Second)
		for _, m := range c.members {
			limit := int64(budget)
			if m == leader {
				limit *= 2
			}
			got := (c.net.Writes(m.ip) - before[m]) / seconds
			t.Logf("%s sends %d messages per second", m.name, got)
			if got == 0 || got > limit {
				t.Errorf("%s sends %d messages per second, want 1 to %d", m.name, got, limit)
			}
		}
	})
}

// Failover from an idle state is as fast as under load, at any phase of the detector's probes.
func TestIdleFailoverIsFast(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		fault  func(c *cluster, leader *member)
		within time.Duration
	}{
		{"killed", (*cluster).stop, 120 * time.Millisecond},
		{"hung", func(c *cluster, m *member) { c.net.Freeze(m.ip) }, 400 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			for step := range time.Duration(9) {
				phase := step * 23 * time.Millisecond
				faketime.Test(t, func(t *testing.T) {
					c := idleCluster(t)
					<-time.After(phase)
					leader, begin := c.leader(""), time.Now()
					test.fault(c, leader)
					c.leader(leader.name)
					took := time.Since(begin)
					t.Logf("phase %v: new leader after %v", phase, took)
					if took > test.within {
						t.Errorf("phase %v: failover took %v, want at most %v",
							phase, took, test.within)
					}
					c.net.Thaw(leader.ip)
				})
			}
		})
	}
}

// An idle leader survives a pause that is shorter than the timeout less one probe interval, even
// though its followers skip every second probe.
func TestIdleLeaderSurvivesShortPauses(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := idleCluster(t)
		leader, before := c.leader(""), c.maxTerm()
		for range 20 {
			c.net.Freeze(leader.ip)
			<-time.After(240 * time.Millisecond)
			c.net.Thaw(leader.ip)
			<-time.After(823 * time.Millisecond)
			if slices.ContainsFunc(c.others(leader), func(m *member) bool {
				return m.tier.raft.CurrentTerm() != before
			}) {
				t.Fatal("a pause of 240ms caused an election")
			}
		}
	})
}

// A resting detector reports a hung leader 350 ms after the last confirmed probe, regardless of the
// jitter of the ticks.
func TestRestingDetectorKeepsItsBounds(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, jitter := range []time.Duration{-2 * ms, 0, 2 * ms} {
		now, e := time.Now(), epoch{"m1", 3}
		d := newDetector(200*ms, 2*time.Second, now)
		for range 10 {
			now = now.Add(d.schedule(true))
			d.tick(e, now)
			d.recordProbe(e, e, now, now.Add(ms), true, false, nil)
		}
		if period := d.schedule(false); period != 50*ms {
			t.Errorf("period of a busy cluster = %v, want 50ms", period)
		}
		confirmed := now
		now = now.Add(jitter)
		var ticks []time.Duration
		for failed := false; !failed; failed, _ = d.leaderFailed(e, now) {
			now = now.Add(d.schedule(true))
			d.tick(e, now)
			ticks = append(ticks, now.Sub(confirmed)-jitter)
		}
		want := []time.Duration{100 * ms, 200 * ms, 250 * ms, 300 * ms, 350 * ms}
		if !slices.Equal(ticks, want) {
			t.Errorf("jitter %v: ticks until the failure = %v, want %v", jitter, ticks, want)
		}
	}
}
