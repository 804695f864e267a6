package schedules

import (
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// TestInjectedBugsAreDetected validates the checks: each injected bug causes the expected violation
// within 60 seeds, and the same seed passes without the bug.
func TestInjectedBugsAreDetected(t *testing.T) {
	longtest.Search(t)
	for _, x := range []struct {
		name        string
		injectedBug injectedBug
		found       string // prefix of the expected violation
	}{
		{"a feed resumes one change too late", bugResumeLate, "warning: cached subtree failed"},
		{"staleness ignores transit time", bugUnderstateAge, "staleness understated"},
		{"a transaction is applied in two steps", bugPartialTxn, "uncommitted state"},
		{"another member's position is accepted", bugForeignPosition, "warning: cached subtree failed"},
		{"an event is lost", bugDropEvent, "lost event"},
	} {
		t.Run(x.name, func(t *testing.T) {
			dir := t.TempDir()
			for seed := uint64(1); seed <= 60; seed++ {
				if !slices.ContainsFunc(runSchedule(t, seed, x.injectedBug, dir, false).violations,
					func(s string) bool {
						return strings.HasPrefix(s, x.found)
					}) {
					continue
				}
				if violations := runSchedule(t, seed, 0, dir, false).violations; len(violations) > 0 {
					t.Errorf("seed %d, without the bug: %s", seed, violations[0])
				}
				t.Logf("found by seed %d", seed)
				return
			}
			t.Errorf("no seed produced the violation %q", x.found)
		})
	}
}
