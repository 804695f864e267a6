package strong

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/tiers"
)

// A cluster starts at the feature level of its first member, and only the leader raises it. A
// backup from a higher level cannot be restored, because some members may be unable to read it.
func TestFeatureLevelGatesRestore(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		old, later := newCluster(t, 3), newCluster(t, 1)
		old.form()
		later.members[0].tier.BeginAt(NewestLevel, nil)
		later.form()
		if a, b := old.members[1].tier.Level(), later.members[0].tier.Level(); a != OldestLevel ||
			b != NewestLevel {
			t.Fatalf("feature levels = %d and %d, want %d and %d", a, b, OldestLevel, NewestLevel)
		}
		mustCreate(t, later.members[0].tier, 0, "/later", tiers.Persistent)
		backup := backupOf(t, later.members[0].tier)
		at := old.others(old.leader(""))[0]
		if _, err := at.tier.restoreSeekable(
			t.Context(), bytes.NewReader(backup),
		); !errors.Is(err, ErrNotRestored) {
			t.Errorf("Restore from a higher feature level = %v, want ErrNotRestored", err)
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
		if _, err := at.tier.restoreSeekable(t.Context(), bytes.NewReader(backup)); err != nil ||
			at.get(t, "/later") != "/later" {
			t.Errorf("Restore at the same feature level = %v, want nil and /later restored",
				err)
		}
	})
}

// A member whose binary is too old for the feature level halts without losing data, and resumes
// after an upgrade.
func TestOutdatedMemberHaltsUntilUpgraded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		old := true
		c := tunedCluster(t, 3, func(cfg *Config) { cfg.previousRelease = old && cfg.Name == "m3" })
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

func TestRestoreRejectsBackupOfNextFeatureLevel(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		old, next := newCluster(t, 1), newCluster(t, 1)
		for level, c := range map[Level]*cluster{NewestLevel - 1: old, NewestLevel: next} {
			c.members[0].tier.BeginAt(level, nil)
			c.form()
		}
		backup := bytes.NewReader(backupOf(t, next.members[0].tier))
		_, err := old.members[0].tier.restoreSeekable(t.Context(), backup)
		if !errors.Is(err, ErrNotRestored) {
			t.Errorf("Restore = %v, want ErrNotRestored", err)
		}
	})
}

// The fault checks must detect a feature level that is raised while a member runs an old release.
func TestPrematureLevelRaiseIsDetected(t *testing.T) {
	x := trial{
		seed: 1, size: 3, rounds: 1, tune: slowTimers,
		pace: pace{150 * time.Millisecond, 2 * time.Second},
	}
	x.faults = func(*rand.Rand) faults.Schedule {
		return faults.Schedule{Length: 10 * time.Second, Steps: []faults.Step{
			{At: time.Second, For: time.Second, Fault: faults.Exchange{Who: "m1"}},
			{At: 5 * time.Second, Fault: faults.Raise{}},
		}}
	}
	for _, premature := range []bool{false, true} {
		x.prepare = func(c *faultCluster) {
			c.releases.begin(c.Members())
			c.releases.premature = premature
		}
		if o := x.run(t); o.err() != nil != premature {
			t.Errorf("premature = %v: failures = %v, want failures only after a premature raise\n%v",
				premature, o.err(), o.report)
		}
	}
}
