package strong

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A cluster begins at the level that its first member was told, and is raised by its leader. What a
// later level wrote is not restored into a cluster whose members may not read it.
func TestLevelOfACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, later := newCluster(t, 3), newCluster(t, 1)
		old.form()
		later.members[0].tier.BeginAt(NewestLevel, nil)
		later.form()
		if a, b := old.members[1].tier.Level(), later.members[0].tier.Level(); a != 0 ||
			b != NewestLevel {
			t.Fatalf("levels %d and %d", a, b)
		}
		mustCreate(t, later.members[0].tier, 0, "/later", tiers.Persistent)
		backup := backupOf(t, later.members[0].tier)
		at := old.others(old.leader(""))[0]
		if _, err := at.tier.RestoreBackup(
			t.Context(), bytes.NewReader(backup),
		); !errors.Is(err, ErrNotRestored) {
			t.Errorf("restored into an earlier level: %v", err)
		}
		if err := at.tier.SetSettings([]byte("x"), nil); err == nil {
			t.Error("settings at level 0")
		}
		leader := old.leader("")
		if err := leader.tier.RaiseLevel(NewestLevel + 1); err == nil {
			t.Error("raised to an unknown level")
		}
		if err := leader.tier.RaiseLevel(NewestLevel); err != nil {
			t.Fatal(err)
		}
		for _, m := range old.members {
			for m.tier.Level() != NewestLevel { // or the bubble says that nothing goes on
				<-time.After(10 * time.Millisecond)
			}
		}
		if _, err := at.tier.RestoreBackup(t.Context(), bytes.NewReader(backup)); err != nil ||
			at.get(t, "/later") != "/later" {
			t.Errorf("at the same level: %v", err)
		}
	})
}

// A member whose program is too old for the level stands still, and loses nothing: with the right
// program it goes on.
func TestAMemberBehindTheLevelStandsStill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := true
		c := tunedCluster(t, 3, func(cfg *Config) { cfg.firstRelease = old && cfg.Name == "m3" })
		c.form()
		leader, m := c.leader(""), c.members[2]
		if leader == m {
			c.stop(m) // another one has to lead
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
		if why := m.tier.disk.Damage().Error(); !strings.Contains(why, "newer version") ||
			!strings.Contains(
				why, "upgrade it to the version that the other members run",
			) {
			t.Error(why)
		}
		c.stop(m)
		old = false
		c.start(m)
		c.ready(m)
		if got := m.get(t, "/after"); got != "" || m.tier.Level() != NewestLevel {
			t.Errorf("%q, level %d", got, m.tier.Level())
		}
	})
}

// What members of release 0.1.0 can't read is left out for them alone.
func TestOpsAtTheFirstLevel(t *testing.T) {
	ops := []tiers.Op{
		{Kind: tiers.OpDelete}, {Kind: tiers.OpOpenSession, AsOf: 5}, {Kind: tiers.OpOpenSession},
	}
	for i, op := range withoutAsOf(ops) {
		if op.AsOf != 0 || op.Kind != ops[i].Kind {
			t.Errorf("op %d is %+v", i, op)
		}
	}
	if ops[1].AsOf != 5 {
		t.Error("the caller's ops have changed")
	}
}
