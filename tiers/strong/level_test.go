package strong

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A cluster starts at the feature level of its first member, and only the leader raises it. A
// backup from a higher level cannot be restored, because some members may be unable to read it.
func TestFeatureLevelGatesRestoreAndSettings(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		old, later := newCluster(t, 3), newCluster(t, 1)
		old.form()
		later.members[0].tier.BeginAt(NewestLevel, nil)
		later.form()
		if a, b := old.members[1].tier.Level(), later.members[0].tier.Level(); a != 0 ||
			b != NewestLevel {
			t.Fatalf("feature levels = %d and %d, want 0 and %d", a, b, NewestLevel)
		}
		mustCreate(t, later.members[0].tier, 0, "/later", tiers.Persistent)
		backup := backupOf(t, later.members[0].tier)
		at := old.others(old.leader(""))[0]
		if _, err := at.tier.RestoreBackup(
			t.Context(), bytes.NewReader(backup),
		); !errors.Is(err, ErrNotRestored) {
			t.Errorf("RestoreBackup from a higher feature level = %v, want ErrNotRestored", err)
		}
		if err := at.tier.SetSettings([]byte("x"), nil); err == nil {
			t.Error("SetSettings at feature level 0 succeeded, want an error")
		}
		leader := old.leader("")
		if err := leader.tier.RaiseLevel(NewestLevel + 1); err == nil {
			t.Error("RaiseLevel to an unknown level succeeded, want an error")
		}
		if err := leader.tier.RaiseLevel(NewestLevel); err != nil {
			t.Fatal(err)
		}
		for _, m := range old.members {
			for m.tier.Level() != NewestLevel {
				<-time.After(10 * time.Millisecond)
			}
		}
		if _, err := at.tier.RestoreBackup(t.Context(), bytes.NewReader(backup)); err != nil ||
			at.get(t, "/later") != "/later" {
			t.Errorf("RestoreBackup at the same feature level = %v, want nil and /later restored",
				err)
		}
	})
}

// A member whose binary is too old for the feature level halts without losing data, and resumes
// after an upgrade.
func TestOutdatedMemberHaltsUntilUpgraded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		old := true
		c := tunedCluster(t, 3, func(cfg *Config) { cfg.firstRelease = old && cfg.Name == "m3" })
		c.form()
		leader, m := c.leader(""), c.members[2]
		if leader == m {
			c.stop(m) // the old member must not be the leader
			leader = c.leader(m.name)
			c.start(m)
			c.ready(m)
		}
		leader.do(t, 0, create("/before", "", tiers.Persistent))
		if err := leader.tier.RaiseLevel(NewestLevel); err != nil {
			t.Fatal(err)
		}
		leader.do(t, 0, create("/after", "", tiers.Persistent))
		for m.tier.disk.Damage() == nil {
			<-time.After(10 * time.Millisecond)
		}
		if reason := m.tier.disk.Damage().Error(); !strings.Contains(reason, "newer version") ||
			!strings.Contains(
				reason, "upgrade it to the version that the other members run",
			) {
			t.Errorf("halt reason = %q, want advice to upgrade", reason)
		}
		c.stop(m)
		old = false
		c.start(m)
		c.ready(m)
		if got := m.get(t, "/after"); got != "" || m.tier.Level() != NewestLevel {
			t.Errorf("/after = %q at feature level %d, want empty data at level %d",
				got, m.tier.Level(), NewestLevel)
		}
	})
}

// Release 0.1.0 cannot decode AsOf, so it is removed from a copy of the operations.
func TestWithoutAsOfClearsFieldInCopy(t *testing.T) {
	ops := []tiers.Op{
		{Kind: tiers.OpDelete}, {Kind: tiers.OpOpenSession, AsOf: 5}, {Kind: tiers.OpOpenSession},
	}
	for i, op := range withoutAsOf(ops) {
		if op.AsOf != 0 || op.Kind != ops[i].Kind {
			t.Errorf("withoutAsOf: op %d = %+v, want the same kind and AsOf 0", i, op)
		}
	}
	if ops[1].AsOf != 5 {
		t.Errorf("the caller's AsOf = %v, want 5", ops[1].AsOf)
	}
}
