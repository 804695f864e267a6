package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers/strong"
)

// The previous release has begun the migration, and members are upgraded before its finalization.
func TestFinalizationRaisesLevelThatAllMembersSupport(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		second *membership.Release
		want   int
	}{
		"all upgraded": {nil, int(strong.NewestLevel)},
		"one upgraded": {previousRelease(), previousLevel},
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				dirs := []string{t.TempDir(), t.TempDir()}
				start := func(releases ...*membership.Release) (nodes []*Node) {
					for i, r := range releases {
						nodes = append(nodes, w.mustStartRelease(r, fmt.Sprint("m", i),
							fmt.Sprint("10.0.0.", i+1), dirs[i], 2, "10.0.0.1:7400", "10.0.0.2:7400"))
					}
					ready(t, nodes...)
					time.Sleep(10 * time.Second)
					return nodes
				}
				nodes := start(previousRelease(), previousRelease())
				for _, n := range nodes {
					if m := n.member(); m.strong.Leads() {
						s := m.agreement.Current()
						s.Migration.Phase = migration.Reversible
						s.Revision++
						failOnError(t, m.rerouter.Commit(&s))
					}
				}
				time.Sleep(10 * time.Second)
				for _, n := range nodes {
					failOnError(t, n.Close())
				}

				n := start(nil, tc.second)[0]
				if got := n.Status().Migration; got != string(migration.Reversible) {
					t.Fatalf("Migration after the restart = %q, want %q", got, migration.Reversible)
				}
				if got := n.Outlook().Level; got != previousLevel {
					t.Errorf("level before the finalization = %d, want %d", got, previousLevel)
				}
				failOnError(t, n.FinalizeMigration(t.Context()))
				until(t, "the migration is finalized", func() bool { return n.Status().Migration == "" })
				if got := n.Outlook().Level; got != tc.want {
					t.Errorf("level after the finalization = %d, want %d", got, tc.want)
				}
			})
		})
	}
}
