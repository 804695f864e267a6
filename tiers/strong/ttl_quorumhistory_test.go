package strong

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// split partitions all members from each other for d, and returns when they have a quorum again.
func (c *cluster) split(d time.Duration) {
	var groups [][]string
	for _, m := range c.members {
		groups = append(groups, []string{m.ip})
	}
	c.net.Partition(groups...)
	<-time.After(d)
	c.net.Heal()
	c.leader("").do(c.t, 0, set("/", ""))
}

// pauseEnd returns the earliest end of the pause after an outage that has just ended. Members may
// have confirmed the quorum shortly before the caller has.
func pauseEnd() time.Time { return time.Now().Add(expiryPause - 500*time.Millisecond) }

func TestOutagePausesExpiry(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]func(*cluster){
		// The leader keeps its term, and could commit what it has proposed meanwhile.
		"short partition":  func(c *cluster) { c.split(2100 * time.Millisecond) },
		"long partition":   func(c *cluster) { c.split(time.Minute) },
		"all members stop": func(c *cluster) { c.outage(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c, _ := skewedCluster(t, 3)
				m := c.leader("")
				m.do(t, 0, expiring("/abandoned", time.Second), expiring("/renewed", time.Second))
				outage(c)
				end := pauseEnd()
				<-time.After(25 * time.Second)
				renewed := time.Now()
				m.do(t, 0, renew("/renewed", 10*time.Second))
				m.wantExpiry(t, "/abandoned", end)
				m.wantExpiry(t, "/renewed", renewed.Add(10*time.Second))
			})
		})
	}
}

func TestShortOutageDoesNotPauseExpiry(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		outage  func(*cluster)
	}{
		"partition":        {3, func(c *cluster) { c.split(500 * time.Millisecond) }},
		"all members stop": {1, func(c *cluster) { c.outage(time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				cl, _ := skewedCluster(t, c.members)
				m := cl.leader("")
				deadline := m.createExpiring(t, "/a", 5*time.Second)
				c.outage(cl)
				m.wantExpiry(t, "/a", deadline)
			})
		})
	}
}

// The new leader has started after the outage, so it must learn from the others when that ended.
func TestPauseContinuesUnderLeaderThatMissedOutage(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, _ := skewedCluster(t, 3)
		m := c.others(c.leader(""))[0]
		m.do(t, 0, expiring("/a", time.Second))
		c.stop(m)
		c.split(10 * time.Second)
		end := pauseEnd()
		<-time.After(10 * time.Second)
		c.start(m)
		c.ready(m)
		c.makeLeader(m)
		m.wantExpiry(t, "/a", end)
	})
}

// The monotonic clock stops while a machine is suspended, so the leader sees no gap on it.
func TestSuspensionPausesExpiry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var slept atomic.Int64
		c := tunedCluster(t, 1, func(cfg *Config) {
			cfg.sleepClock = sleepclock.Of(func() time.Duration { return time.Duration(slept.Load()) })
		})
		c.form()
		m := c.leader("")
		m.do(t, 0, expiring("/a", time.Second))
		slept.Store(int64(time.Hour))
		m.wantExpiry(t, "/a", time.Now().Add(expiryPause))
	})
}

// Each outage is followed by 12 s with a quorum, so the pause ends 6 s after the third. A znode
// that was renewed after the second one still has its own pause.
func TestRepeatedOutagesDoNotPostponeExpiryForever(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const between = 12 * time.Second
	for name, outage := range map[string]func(*cluster){
		"partitions": func(c *cluster) { c.split(10 * time.Second) },
		"restarts":   func(c *cluster) { c.outage(10 * time.Second) },
		"crashes": func(c *cluster) {
			saved := make(map[*member][]byte)
			for _, m := range c.members { // a crash lacks the write in Close
				saved[m], _ = m.stores.Stable.Get(storage.QuorumsKey)
			}
			for _, m := range c.members {
				c.stop(m)
				m.stores.Stable.Set(storage.QuorumsKey, saved[m])
			}
			c.outage(10 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c, _ := skewedCluster(t, 3)
				m := c.leader("")
				m.do(t, 0, expiring("/abandoned", 5*time.Second), expiring("/renewed", 5*time.Second))
				for range 2 {
					outage(c)
					<-time.After(between)
					m.do(t, 0, set("/renewed", ""))
				}
				outage(c)
				end := pauseEnd()
				<-time.After(4 * time.Second)
				if !m.holds("/abandoned") {
					t.Error("/abandoned was deleted after 28s with a quorum, want 30s")
				}
				<-time.After(6 * time.Second)
				if m.holds("/abandoned") {
					t.Error("/abandoned exists after 34s with a quorum, want it deleted")
				}
				m.wantExpiry(t, "/renewed", end)
			})
		})
	}
}

func TestQuorumHistoryCountsEvenSingleConfirmations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const needed = int(expiryPause / minSpan)
		var h quorumHistory
		for range 3 * needed {
			<-time.After(2 * minOutage)
			h.confirm(0)
		}
		if len(h.spans) != needed {
			t.Errorf("%d spans are retained, want %d", len(h.spans), needed)
		}
		if got, want := time.Since(h.horizon()), time.Duration(needed-1)*2*minOutage; got != want {
			t.Errorf("the horizon is %v ago, want %v", got, want)
		}
	})
}
