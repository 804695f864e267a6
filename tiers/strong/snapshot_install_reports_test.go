package strong

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// withoutTrailingLogs makes a snapshot delete all the entries that it covers.
func withoutTrailingLogs(cfg *Config) {
	cfg.tune = func(rc *raft.Config) { rc.TrailingLogs = 0 }
}

func (m *member) takeSnapshot(t *testing.T) {
	t.Helper()
	if err := m.tier.raft.Snapshot().Error(); err != nil {
		t.Fatalf("snapshot at %s = %v, want success", m.name, err)
	}
}

// reportLog records the callbacks of one member.
type reportLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *reportLog) add(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *reportLog) sorted() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(slices.Values(l.lines))
}

// Notify implements tiers.Watcher.
func (l *reportLog) Notify(e tiers.Event) { l.add("%v %s", e.Type, e.Path) }

func TestInstalledSnapshotReportsWhatMemberMissed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		logs := make(map[string]*reportLog)
		c := tunedCluster(t, 3, func(cfg *Config) {
			withoutTrailingLogs(cfg)
			log := new(reportLog)
			logs[cfg.Name] = log
			cfg.OnSettings = func(b []byte) { log.add("settings %s", b) }
		})
		c.form()
		leader := c.settle()
		const unchanged, closed, moved, terminated, openedAndTerminated = 1, 2, 3, 4, 5
		lock := func(id tiers.SessionID) {
			leader.hostSession(t, id, time.Hour)
			leader.do(t, id, create(fmt.Sprint("/lock", int64(id)), "", tiers.Ephemeral))
		}
		for _, id := range []tiers.SessionID{unchanged, closed, moved, terminated} {
			lock(id)
		}
		behind, other := c.others(leader)[0], c.others(leader)[1]
		log := logs[behind.name]
		watch := &tiers.WatchSpec{Watcher: log, Scope: tiers.ScopeData}
		if _, err := behind.tier.Read(t.Context(), tiers.Query{Path: "/lock2", Watch: watch}); err != nil {
			t.Fatal(err)
		}
		behind.tier.OnSessionEnd(func(id tiers.SessionID) { log.add("ended %d", int64(id)) })
		behind.tier.OnSessionMove(func(s Session) { log.add("moved %d", int64(s.ID)) })
		behind.tier.OnSessionTerminate(func(id tiers.SessionID) { log.add("terminated %d", int64(id)) })

		c.net.Down(behind.ip)
		leader.do(t, closed, tiers.Op{Kind: tiers.OpCloseSession})
		other.hostSession(t, moved, time.Hour)
		lock(openedAndTerminated)
		for _, id := range []tiers.SessionID{terminated, openedAndTerminated} {
			if _, err := leader.tier.TerminateSession(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		if err := leader.tier.SetSettings([]byte("new"), nil); err != nil {
			t.Fatal(err)
		}
		leader.takeSnapshot(t)
		c.net.Up(behind.ip)
		c.settle() // no entry follows the snapshot

		want := []string{
			"NodeDeleted /lock2", "ended 2", "moved 3", "moved 5", "settings new", "terminated 4", "terminated 5",
		}
		if got := log.sorted(); !slices.Equal(got, want) {
			t.Errorf("callbacks = %q, want %q", got, want)
		}
		if behind.tier.fsm.installed.Load() == 0 {
			t.Error("the member caught up from the log, want a snapshot")
		}
	})
}

func TestMemberThatStartsFromSnapshotRenewsNoTerminatingSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 1, withoutTrailingLogs)
		c.form()
		m := c.members[0]
		const terminated, live = tiers.SessionID(1), tiers.SessionID(2)
		for _, id := range []tiers.SessionID{terminated, live} {
			m.hostSession(t, id, time.Hour)
			m.do(t, id, create("/lock-", "", tiers.EphemeralSequential))
		}
		if _, err := m.tier.TerminateSession(t.Context(), terminated); err != nil {
			t.Fatal(err)
		}
		m.takeSnapshot(t)
		c.stop(m)
		c.start(m)
		c.ready(m)

		sent := time.Now()
		m.tier.heartbeats.replicate(t.Context(), map[tiers.SessionID]time.Time{terminated: sent, live: sent})
		for id, want := range map[tiers.SessionID]bool{terminated: false, live: true} {
			if got := !m.tier.Renewed(id).IsZero(); got != want {
				t.Errorf("session %v was renewed = %v, want %v", id, got, want)
			}
		}
	})
}

// A snapshot has no results, and may contain writes that a waiting read must not see.
func TestInstalledSnapshotCompletesRequestsThatItCovers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 3, func(cfg *Config) {
			withoutTrailingLogs(cfg)
			cfg.Patience = time.Minute
		})
		c.form()
		leader := c.settle()
		behind := c.others(leader)[0]
		const id = tiers.SessionID(1)
		behind.hostSession(t, id, time.Hour)
		behind.do(t, id, create("/x", "", tiers.Persistent))

		c.net.Cut(leader.ip, behind.ip)
		q := tiers.Query{Path: "/x", Want: tiers.WantData, Session: id}
		before := behind.tier.Follow(t.Context(), q, nil)
		write := behind.tier.Submit(t.Context(), tiers.Txn{Session: id, Ops: []tiers.Op{set("/x", "new")}})
		after := behind.tier.FollowLocal(t.Context(), q, write)
		until(t, "the leader applies the write", time.Second, func() bool { return leader.get(t, "/x") == "new" })
		c.net.Down(behind.ip) // discards the entry that was sent to it
		leader.takeSnapshot(t)
		c.net.Heal()
		c.net.Up(behind.ip)
		c.settle()

		if r, err, _ := before.Result(); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("read before the write = %q, %v; want ErrUnavailable", r.View.Data, err)
		}
		if _, err, _ := write.Result(); !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("write = %v, want ErrUnknownOutcome", err)
		}
		if r, err, _ := after.Result(); err != nil || string(r.View.Data) != "new" {
			t.Errorf("read after the write = %q, %v; want the new value", r.View.Data, err)
		}
	})
}
