package strong

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
)

// logText is a log that a test reads.
type logText struct {
	mu  sync.Mutex
	all strings.Builder
}

func (l *logText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(b)
}

func (l *logText) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.all.String(), s)
}

// A leader that sends one snapshot after the other, and no entry in between, gets this member
// nowhere: the log says so, from the second on.
func TestAlarmOfSnapshotsWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logText
		c := tunedCluster(
			t, 1, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) },
		)
		c.form()
		m := c.members[0]
		m.do(t, 0, create("/x", "1", tiers.Persistent))
		restore := func() {
			t.Helper()
			synctest.Wait() // raft gives one thing at a time to the state machine
			s, err := m.tier.fsm.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			defer s.Release()
			store := raft.NewInmemSnapshotStore()
			sink, err := store.Create(
				1, m.tier.raft.AppliedIndex(), 1, raft.Configuration{}, 1, nil,
			)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Persist(sink); err != nil {
				t.Fatal(err)
			}
			_, r, err := store.Open(sink.ID())
			if err != nil {
				t.Fatal(err)
			}
			if err := m.tier.fsm.Restore(r); err != nil {
				t.Fatal(err)
			}
		}
		alarms := func() int { return log.count("repeated snapshots from the leader") }
		for i, want := range []int{0, 1, 2} {
			if restore(); alarms() != want {
				t.Errorf("%d alarms after %d snapshots in a row", alarms(), i+1)
			}
		}
		m.do(t, 0, set("/x", "2"))
		if restore(); alarms() != 2 {
			t.Error("an alarm although entries are applied between the snapshots")
		}
		if m.get(t, "/x") != "2" {
			t.Error("not the state of the snapshot")
		}
	})
}
