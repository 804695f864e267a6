package eventual

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// runJob creates parent with the given number of sequential children, and deletes them all. It
// returns the children's paths.
func (m *member) runJob(t *testing.T, parent string, children int) (paths []string) {
	t.Helper()
	m.do(t, 0, create(parent, tiers.Persistent))
	for range children {
		path := m.createSequential(t, 0, parent+"/n-", tiers.PersistentSequential)
		m.do(t, 0, remove(path))
		paths = append(paths, path)
	}
	m.do(t, 0, remove(parent))
	return paths
}

func TestCountersOfDeletedParentsAreBoundedWithoutRestart(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const jobs = 6 * maxDeletedParents
		m := newCluster(t, 1, withMemberNumbers).members[0]
		m.do(t, 0, create("/services/live", tiers.Persistent))
		m.do(t, 0, remove(m.createSequential(t, 0, "/services/live/", tiers.PersistentSequential)))
		issued := make(map[string]bool)
		for i := range 2 * jobs { // each parent is created twice
			path := m.runJob(t, fmt.Sprint("/services/job-", i%jobs), 1)[0]
			if issued[path] {
				t.Fatalf("%s was assigned twice", path)
			}
			issued[path] = true
		}
		got := m.createSequential(t, 0, "/services/live/", tiers.PersistentSequential)
		if want := "/services/live/0000001001"; got != want {
			t.Errorf("path below a parent that was never deleted = %s, want %s", got, want)
		}
		v := m.tier.view
		v.mu.RLock()
		defer v.mu.RUnlock()
		const limit = 2 * (maxDeletedParents + 3) // with two live parents and allParents
		if got := len(v.sequences.reserved); got > limit {
			t.Errorf("reservations = %d, want at most %d", got, limit)
		}
		if got := len(v.sequences.next); got > limit {
			t.Errorf("counters = %d, want at most %d", got, limit)
		}
		// Each job uses one value, so each pruning needs to skip at most one.
		if got, want := v.sequences.reserved[allParents], uint32(2*jobs/maxDeletedParents); got > want {
			t.Errorf("reservation for all parents = %d, want at most %d", got, want)
		}
	})
}

func TestRecreatedParentRepeatsNoNumberAfterPruning(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			disks := withDataDirs(t)
			faketime.Test(t, func(t *testing.T) {
				const parent = "/services/job"
				c := newCluster(t, 3, withMemberNumbers, disks)
				issued := make(map[string]bool)
				for round := range 3 {
					for _, m := range c.members {
						for _, path := range m.runJob(t, parent, 3) {
							if issued[path] {
								t.Fatalf("round %d: %s assigned %s again", round, m.name, path)
							}
							issued[path] = true
						}
						deleted := m.record(parent)
						for _, x := range c.members {
							c.until(x.name+" receives the deletion", func() bool {
								r := x.record(parent)
								return r.Compare(&deleted) == 0
							})
						}
					}
					for _, m := range c.members {
						m.forcePruning(t, parent)
					}
					if restart {
						c.restart()
					}
				}
			})
		})
	}
}

// forcePruning adds higher counters of other deleted parents, without a disk write for each, until
// the next reservation prunes that of parent. It checks the resulting file.
func (m *member) forcePruning(t *testing.T, parent string) {
	t.Helper()
	m.tier.view.mu.Lock()
	defer m.tier.view.mu.Unlock()
	s := m.tier.view.sequences
	higher := s.reserved[parent] + 1
	for i := 0; len(s.reserved) < s.pruneAt; i++ {
		s.reserved[fmt.Sprint("/services/other-", i)] = higher
	}
	if err := s.reserve("/services", s.reserved["/services"]); err != nil {
		t.Fatal(err)
	}
	saved, err := readSequences(filepath.Join(m.tier.cfg.Dir, sequencesFile))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := len(saved), maxDeletedParents+2; got != want {
		t.Fatalf("%s saved %d reservations, want %d", m.name, got, want)
	}
	if got, kept := saved[parent]; kept {
		t.Fatalf("%s saved the reservation %d for %s, want none", m.name, got, parent)
	}
}
