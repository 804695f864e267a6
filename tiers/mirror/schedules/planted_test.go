package schedules

import (
	"slices"
	"strings"
	"testing"
)

// TestPlanted shows that the checks bite: each planted bug is found within a few seeds, by what it
// does, and without it the seed passes.
func TestPlanted(t *testing.T) {
	for _, x := range []struct {
		name  string
		flaw  flaw
		found string // the beginning of what a check says
	}{
		{"a feed resumes one change too late", flawLate, "a warning: cached subtree failed"},
		{"an age starts at the answer", flawYoung, "an age understated"},
		{"a txn is shown in halves", flawHalf, "no state at all"},
		{"a position is taken for another member's", flawOrder, "a warning: cached subtree failed"},
		{"an event is lost", flawDeaf, "a lost event"},
	} {
		t.Run(x.name, func(t *testing.T) {
			dir := t.TempDir()
			for seed := uint64(1); seed <= 60; seed++ {
				if !slices.ContainsFunc(play(t, seed, x.flaw, dir, false).wrong,
					func(s string) bool {
						return strings.HasPrefix(s, x.found)
					}) {
					continue
				}
				if wrong := play(t, seed, 0, dir, false).wrong; len(wrong) > 0 {
					t.Errorf("seed %d, without the bug: %s", seed, wrong[0])
				}
				t.Logf("found by seed %d", seed)
				return
			}
			t.Error("not found")
		})
	}
}
