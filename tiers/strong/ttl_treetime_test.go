package strong

import (
	"bytes"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// skewedCluster returns a running cluster, and a function that sets the error of a member's clock.
func skewedCluster(t *testing.T, n int) (*cluster, func(*member, time.Duration)) {
	var offsets sync.Map
	c := tunedCluster(t, n, func(cfg *Config) {
		cfg.Clock = func() time.Time {
			offset, _ := offsets.LoadOrStore(cfg.Name, time.Duration(0))
			return time.Now().Add(offset.(time.Duration))
		}
	})
	c.form()
	return c, func(m *member, d time.Duration) { offsets.Store(m.name, d) }
}

func (c *cluster) restartAll() {
	for _, m := range c.members {
		c.stop(m)
		c.start(m)
		c.ready(m)
	}
}

// outage stops all members, and starts them again after d. It returns when they have a leader.
func (c *cluster) outage(d time.Duration) {
	for _, m := range c.members {
		c.stop(m)
	}
	<-time.After(d)
	for _, m := range c.members {
		c.start(m)
	}
	for _, m := range c.members {
		c.ready(m)
	}
	c.leader("")
}

// makeLeader transfers the leadership to m.
func (c *cluster) makeLeader(m *member) {
	c.t.Helper()
	if leader := c.leader(""); leader != m {
		if err := leader.tier.HandoverTo(c.t.Context(), []string{m.name}); err != nil {
			c.t.Fatal(err)
		}
		if got := c.leader(leader.name); got != m {
			c.t.Fatalf("leader = %s, want %s", got.name, m.name)
		}
	}
}

// holds reports whether path exists in the member's own tree.
func (m *member) holds(path string) bool {
	_, err := m.tier.tree.Read(tiers.Query{Path: path})
	return err == nil
}

// wantExpiry checks that path exists until the deadline, and is deleted within two seconds.
func (m *member) wantExpiry(t *testing.T, path string, deadline time.Time) {
	t.Helper()
	if time.Now().After(deadline) {
		t.Fatalf("the deadline of %s passed %v before its check", path, time.Since(deadline))
	}
	<-time.After(time.Until(deadline) - time.Millisecond)
	if !m.holds(path) {
		t.Errorf("%s was deleted before its deadline", path)
	}
	<-time.After(2 * time.Second)
	if m.holds(path) {
		t.Errorf("%s exists 2s after its deadline, want it deleted", path)
	}
}

// createExpiring creates a TTL znode, and returns the earliest time at which it may expire.
func (m *member) createExpiring(t *testing.T, path string, ttl time.Duration) time.Time {
	t.Helper()
	deadline := time.Now().Add(ttl)
	m.do(t, 0, expiring(path, ttl))
	return deadline
}

// timestampError creates path, and returns how far its ctime is ahead of the true time.
func (m *member) timestampError(t *testing.T, path string) time.Duration {
	t.Helper()
	r := m.do(t, 0, create(path, "", tiers.Persistent))
	return time.Until(time.UnixMilli(r.Results[0].Stat.Ctime)).Round(time.Minute)
}

func TestTreeTimeRecoversFromFastClock(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 3)
		m := c.leader("")
		setClock(m, 8*time.Hour)
		deadline := m.createExpiring(t, "/during", 20*time.Second)
		setClock(m, 0)
		c.restartAll()
		<-time.After(2 * time.Second)
		if got := m.timestampError(t, "/after"); got != 0 {
			t.Errorf("a new znode is dated %v ahead, want 0", got)
		}
		m.wantExpiry(t, "/during", deadline)
	})
}

func TestClockStepsDoNotChangeTTLs(t *testing.T) {
	t.Parallel()
	for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprint(step, " with ", n), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c, setClock := skewedCluster(t, n)
					m, start := c.leader(""), time.Now()
					m.do(t, 0, expiring("/before", 20*time.Second))
					setClock(m, step)
					<-time.After(10 * time.Second)
					m.do(t, 0, expiring("/during", 20*time.Second))
					setClock(m, 0)
					m.wantExpiry(t, "/before", start.Add(20*time.Second))
					m.wantExpiry(t, "/during", start.Add(30*time.Second))
				})
			})
		}
	}
}

// After a restart of all members, only the wall clock can tell a znode's age.
func TestWallClockNeedsConfirmationByMajority(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 3)
		deadline := c.leader("").createExpiring(t, "/old", 70*time.Second)
		<-time.After(5 * time.Second)
		m := c.leader("")
		setClock(m, 8*time.Hour)
		c.outage(10 * time.Second)
		<-time.After(expiryPause + 2*time.Second)
		c.makeLeader(m)
		<-time.After(3 * time.Second)
		setClock(m, 0)
		<-time.After(2 * time.Second) // lets the leader correct the tree's time
		m.do(t, 0, set("/", ""))
		setClock(m, -8*time.Hour)
		<-time.After(3 * time.Second)
		if got := m.timestampError(t, "/slow"); got != 0 {
			t.Errorf("under a slow leader, a new znode is dated %v ahead, want 0", got)
		}
		setClock(m, 8*time.Hour)
		<-time.After(3 * time.Second)
		setClock(m, 0)
		m.wantExpiry(t, "/old", deadline)
	})
}

// The confirmation tolerates a clock that is slightly fast, and must not be repeated after a jump.
func TestFastClocksAfterRestartExpireNothingEarly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 3)
		m := c.leader("")
		deadline := m.createExpiring(t, "/old", time.Minute)
		setClock(m, 900*time.Millisecond)
		c.outage(10 * time.Second)
		c.makeLeader(m)
		<-time.After(5 * time.Second)
		for _, x := range c.members {
			setClock(x, 8*time.Hour)
		}
		m.wantExpiry(t, "/old", deadline)
	})
}

func TestCorrectedClocksReplaceConfirmedReading(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 1)
		m := c.leader("")
		deadline := m.createExpiring(t, "/old", time.Minute)
		c.stop(m)
		setClock(m, 8*time.Hour)
		c.outage(10 * time.Second)
		<-time.After(5 * time.Second)
		setClock(m, 0)
		m.wantExpiry(t, "/old", deadline)
	})
}

// Members pass on the ages of commits, so not even a backdated znode depends on the wall clock.
func TestRollingRestartKeepsTTLs(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{-8 * time.Hour, 0, 8 * time.Hour} {
		t.Run(fmt.Sprint(skew), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c, setClock := skewedCluster(t, 3)
				<-time.After(10 * time.Second)
				m := c.leader("")
				setClock(m, skew)
				deadline := m.createExpiring(t, "/a", 20*time.Second)
				setClock(m, 0)
				<-time.After(5 * time.Second)
				c.restartAll()
				m.wantExpiry(t, "/a", deadline)
			})
		})
	}
}

// The new leader has neither seen the write in time, nor had a quorum meanwhile.
func TestLeaderThatHadLaggedExpiresOnTime(t *testing.T) {
	for name, compact := range map[string]bool{"from the log": false, "from a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := tunedCluster(t, 3, func(cfg *Config) {
					cfg.tune = func(rc *raft.Config) { rc.TrailingLogs = 1 }
				})
				c.members[0].tier.BeginAt(NewestLevel, nil)
				c.form()
				old := c.leader("")
				lagging := c.others(old)[0]
				c.isolate(lagging)
				deadline := old.createExpiring(t, "/a", 30*time.Second)
				for range 5 {
					old.do(t, 0, set("/", ""))
				}
				if compact {
					if err := old.tier.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				<-time.After(15 * time.Second)
				c.net.Heal()
				<-time.After(5 * time.Second)
				c.makeLeader(lagging)
				c.stop(old)
				lagging.wantExpiry(t, "/a", deadline)
			})
		})
	}
}

func TestRestoreExpiresNothingEarly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, _ := skewedCluster(t, 3)
		m := c.leader("")
		unchanged := m.createExpiring(t, "/unchanged", 15*time.Second)
		m.createExpiring(t, "/changed", 20*time.Second)
		m.createExpiring(t, "/expired", 5*time.Second)
		backup := backupOf(t, m.tier)
		m.do(t, 0, renew("/changed", time.Hour))
		<-time.After(10 * time.Second)
		restored := time.Now()
		if _, err := m.tier.restoreSeekable(t.Context(), bytes.NewReader(backup)); err != nil {
			t.Fatal(err)
		}
		var checks sync.WaitGroup
		checks.Go(func() { m.wantExpiry(t, "/unchanged", unchanged) })
		checks.Go(func() { m.wantExpiry(t, "/expired", restored.Add(5*time.Second)) })
		checks.Go(func() { m.wantExpiry(t, "/changed", restored.Add(20*time.Second)) })
		checks.Wait()
	})
}

func TestZxidMarksMergeKeepsEarliestTimes(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	var m zxidMarks
	m.add(10, at(1))
	m.add(40, at(9))
	theirs := []zxidMark{{10, at(2)}, {30, at(5)}}
	if !m.merge(theirs, at(10)) {
		t.Error("merge of an earlier mark = false, want true")
	}
	if m.merge(theirs, at(10)) {
		t.Error("repeated merge = true, want false")
	}
	for zxid, want := range map[tiers.Zxid]time.Duration{10: 9, 11: 5, 30: 5, 31: 1, 41: 0} {
		if got := m.minAge(zxid, at(10)); got != want*time.Second {
			t.Errorf("minAge(%d) = %v, want %v", zxid, got, want*time.Second)
		}
	}
}

func FuzzTimeReport(f *testing.F) {
	seed, err := wire.Append(nil, &timeReport{
		Marks:   []markAge{{Zxid: 5, Age: time.Hour}, {Zxid: -1, Age: -time.Hour}},
		Quorums: []spanAges{{From: math.MaxInt64}, {From: math.MinInt64, To: math.MinInt64}},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		tt := newTreeTime(&engine{}, tree.New(), nil)
		if tt.addReport(b, time.Now()) != nil {
			return
		}
		if age := tt.marks.minAge(tt.tree.Zxid()+1, time.Now()); age != 0 {
			t.Errorf("a later commit has the age %v, want 0", age)
		}
		if horizon := tt.quorums.horizon(); horizon.After(time.Now()) {
			t.Errorf("horizon = %v, want no future time", horizon)
		}
	})
}

func TestZxidMarksBoundAgesInLittleMemory(t *testing.T) {
	const writes = 200_000
	var m zxidMarks
	for i := range int64(writes + 1) {
		m.add(tiers.Zxid(i), time.Unix(i, 0))
	}
	if len(m.marks) > 12_000 {
		t.Errorf("%d marks are retained, want at most 12000", len(m.marks))
	}
	for i := range writes {
		age := time.Duration(writes-i) * time.Second
		if got := m.minAge(tiers.Zxid(i), time.Unix(writes, 0)); got > age || got < age-age/agePrecision {
			t.Fatalf("minAge(%d) = %v, want %v or slightly less", i, got, age)
		}
	}
}
