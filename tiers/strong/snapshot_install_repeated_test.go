package strong

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// Consecutive snapshot installations without an applied entry in between indicate a lack of
// progress. The member logs a warning for each one after the first.
func TestRepeatedSnapshotInstallsLogWarning(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var log logBuffer
		c := tunedCluster(
			t, 1, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) },
		)
		c.form()
		m := c.members[0]
		m.do(t, 0, create("/x", "1", tiers.Persistent))
		restore := func() {
			t.Helper()
			synctest.Wait() // Raft never calls the state machine concurrently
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
		alarms := func() int { return len(log.lines("repeated snapshots from the leader")) }
		for i, want := range []int{0, 1, 2} {
			if restore(); alarms() != want {
				t.Errorf("%d warnings after %d consecutive snapshots, want %d", alarms(), i+1, want)
			}
		}
		m.do(t, 0, set("/x", "2"))
		if restore(); alarms() != 2 {
			t.Errorf("%d warnings after an entry and another snapshot, want 2", alarms())
		}
		if m.get(t, "/x") != "2" {
			t.Errorf("/x = %q after the restore, want 2", m.get(t, "/x"))
		}
	})
}
