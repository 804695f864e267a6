package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

func TestFinalizationRaisesLevelButNotACLInheritance(t *testing.T) {
	t.Parallel()
	for _, phase := range []migration.Phase{migration.Reversible, migration.None} {
		withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
			c := newPodCluster(w, 1, "plain")
			c.base.InitialACLInherit = true
			im := NewImporter()
			im.Put("/", &migration.Znode{ACL: tiers.OpenACL})
			err := im.Write(c.dirs["m0"], "m0", &migration.Cluster{
				Key: make([]byte, 32), Zxid: 1 << 32, Time: time.Now(),
				Members: []migration.Member{{Name: "m0", Address: c.Host("m0") + ":7400", Voter: true}},
				State:   migration.State{Phase: phase},
				Tick:    time.Second, MinSessionTimeout: time.Second, MaxSessionTimeout: time.Minute,
			}, nil)
			if err != nil {
				t.Fatal(err)
			}
			c.start("m0")
			n := c.node("m0")
			ready(t, n)
			time.Sleep(10 * time.Second)
			if got := n.Outlook().Level; got != int(importLevel) {
				t.Errorf("phase %q: level before the finalization = %d, want %d", phase, got, importLevel)
			}
			if err := n.FinalizeMigration(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			want := strong.NewestLevel
			if phase == migration.None { // an earlier release has finalized it
				want = importLevel
			}
			if got := n.Outlook().Level; got != int(want) {
				t.Errorf("phase %q: level after the finalization = %d, want %d", phase, got, want)
			}
			if got := n.Status().Migration; got != "" {
				t.Errorf("phase %q: Migration = %q, want none", phase, got)
			}
			if n.InheritsACLs() {
				t.Errorf("phase %q: the finalization has turned on ACL inheritance", phase)
			}
		})
	}
}
