package strong

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// logBuffer collects a member's log output.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (j *logBuffer) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(b)
}

// lines returns the log lines that contain substr.
func (j *logBuffer) lines(substr string) (ls []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for l := range strings.Lines(j.text.String()) {
		if strings.Contains(l, substr) {
			ls = append(ls, l)
		}
	}
	return ls
}

func (m *member) limit(t *testing.T, path, limits string) {
	t.Helper()
	m.do(t, 0, create("/zookeeper/quota"+path, "", tiers.Persistent))
	m.do(t, 0, create("/zookeeper/quota"+path+"/zookeeper_limits", limits, tiers.Persistent))
	m.do(t, 0, create("/zookeeper/quota"+path+"/zookeeper_stats", "", tiers.Persistent))
}

// The leader's EnforceQuota setting applies to writes through every member.
func TestQuotaIsEnforcedByTheLeader(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		enforced := "m1"
		c := tunedCluster(t, 3, func(cfg *Config) { cfg.EnforceQuota = cfg.Name == enforced })
		c.form()
		for range 10 {
			if c.leader("").name == enforced {
				break
			}
			if err := c.leader("").tier.Handover(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
		}
		leader := c.leader("")
		if leader.name != enforced {
			t.Fatalf("leader = %s, want %s", leader.name, enforced)
		}
		m := c.others(leader)[0]
		m.do(t, 0, create("/q", "", tiers.Persistent))
		m.limit(t, "/q", "count=-1,bytes=-1=;countHardLimit=2")
		m.do(t, 0, create("/q/a", "", tiers.Persistent))
		if _, err := tiers.Do(
			t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{create("/q/b", "", tiers.Persistent)}},
		); !errors.Is(err, tiers.ErrQuotaExceeded) {
			t.Errorf("create above a hard limit = %v, want ErrQuotaExceeded", err)
		}
		c.net.Down(leader.ip)
		c.leader(leader.name)
		m.do(t, 0, create("/q/b", "", tiers.Persistent))
		for _, x := range c.others(leader) {
			if got := x.get(t, "/zookeeper/quota/q/zookeeper_stats"); got != "count=3,bytes=0" {
				t.Errorf("quota statistics at %s = %q, want count=3,bytes=0", x.name, got)
			}
		}
	})
}

func TestLeaderLogsExceededQuotaOncePerMinute(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		logs := map[string]*logBuffer{"m1": {}, "m2": {}, "m3": {}}
		c := tunedCluster(
			t, 3,
			func(cfg *Config) {
				cfg.Logger = slog.New(slog.NewTextHandler(logs[cfg.Name], nil))
			},
		)
		c.form()
		leader := c.leader("")
		m := c.others(leader)[0]
		m.do(t, 0, create("/q", "", tiers.Persistent))
		m.limit(t, "/q", "count=1,bytes=2=;byteHardLimit=3")
		for _, data := range []string{"1", "12", "123", "1234", "12345", "123456"} {
			m.do(t, 0, set("/q", data))
		}
		m.do(t, 0, create("/q/a", "", tiers.Persistent))
		synctest.Wait()
		const message = "a quota is exceeded"
		for name, j := range logs {
			if got := j.lines(message); (len(got) == 3) != (name == leader.name) || len(got) != 0 &&
				name != leader.name {
				t.Errorf("%s logged %q, want 3 lines on the leader and none on followers",
					name, got)
			}
		}
		<-time.After(time.Minute)
		m.do(t, 0, set("/q", "1234567"))
		synctest.Wait()
		got := logs[leader.name].lines(message)
		if len(got) != 4 || !strings.Contains(
			got[3], "path=/q of=bytes used=7 limit=3 kind=hard",
		) || !strings.Contains(got[0], "used=3 limit=2 kind=soft") {
			t.Errorf("log after a minute = %q, want 4 lines, the first for the soft and the last for the hard limit",
				got)
		}
	})
}
