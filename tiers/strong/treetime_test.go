package strong

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// skewedCluster returns a running cluster, and a function that sets the error of a member's clock.
func skewedCluster(t *testing.T, n int, level Level) (*cluster, func(*member, time.Duration)) {
	var offsets sync.Map
	c := tunedCluster(t, n, func(cfg *Config) {
		cfg.ReapInterval = time.Second
		cfg.Clock = func() time.Time {
			offset, _ := offsets.LoadOrStore(cfg.Name, time.Duration(0))
			return time.Now().Add(offset.(time.Duration))
		}
	})
	for _, m := range c.members {
		m.tier.BeginAt(level, nil)
	}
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

// wantExpiry checks that path exists until the deadline, and is deleted soon afterwards.
func (m *member) wantExpiry(t *testing.T, path string, deadline time.Time) {
	t.Helper()
	<-time.After(time.Until(deadline) - 100*time.Millisecond)
	if !m.has(t, path) {
		t.Errorf("%s was deleted before its TTL had passed", path)
	}
	<-time.After(8 * time.Second)
	if m.has(t, path) {
		t.Errorf("%s exists 8s after its TTL, want it deleted", path)
	}
}

// timestampError creates path, and returns how far its ctime is ahead of the true time.
func (m *member) timestampError(t *testing.T, path string) time.Duration {
	t.Helper()
	r := m.do(t, 0, create(path, "", tiers.Persistent))
	return time.Until(time.UnixMilli(r.Results[0].Stat.Ctime)).Round(time.Minute)
}

func TestTreeTimeRecoversFromFastClockFromLevel4(t *testing.T) {
	for level, want := range map[Level]time.Duration{3: 8 * time.Hour, NewestLevel: 0} {
		faketime.Test(t, func(t *testing.T) {
			c, setClock := skewedCluster(t, 3, level)
			m := c.leader("")
			setClock(m, 8*time.Hour)
			m.do(t, 0, expiring("/during", 20*time.Second))
			deadline := time.Now().Add(20 * time.Second)
			setClock(m, 0)
			c.restartAll()
			<-time.After(2 * time.Second)
			if got := m.timestampError(t, "/after"); got != want {
				t.Errorf("level %d: a new znode is dated %v ahead, want %v", level, got, want)
			}
			if want == 0 {
				m.wantExpiry(t, "/during", deadline)
			}
		})
	}
}

func TestClockStepsDoNotChangeTTLs(t *testing.T) {
	for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprint(step, " with ", n), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c, setClock := skewedCluster(t, n, NewestLevel)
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

// After a restart, only the wall clock can tell a znode's age.
func TestWallClockNeedsConfirmationByMajority(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 3, NewestLevel)
		c.leader("").do(t, 0, expiring("/old", 40*time.Second))
		deadline := time.Now().Add(40 * time.Second)
		<-time.After(15 * time.Second)
		c.restartAll()
		m := c.leader("")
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
