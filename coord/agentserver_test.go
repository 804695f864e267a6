package coord

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A voter that a probe has found quarantined stays in the reported list for probedQuarantineAge.
func TestProbedQuarantineIsReportedUntilItExpires(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		var p probedQuarantines
		p.note("a")
		p.note("b")
		if got, want := p.merge([]string{"b"}), []string{"a", "b"}; !slices.Equal(got, want) {
			t.Errorf("merge([b]) = %q, want %q", got, want)
		}
		<-time.After(probedQuarantineAge)
		if got := p.merge(nil); len(got) > 0 {
			t.Errorf("merge(nil) after %v = %q, want none", probedQuarantineAge, got)
		}
	})
}
