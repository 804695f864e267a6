package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestSplitterRepeatsRefusalForOnePeriod(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var s splitter
		s.record(tiers.ErrNotEmpty)
		if s.refuses() {
			t.Error("refuses after a failed operation = true, want false")
		}
		s.record(errSplit)
		if !s.refuses() {
			t.Error("refuses after a refusal = false, want true")
		}
		time.Sleep(splitPeriod)
		if s.refuses() {
			t.Error("refuses after the period = true, want false")
		}
	})
}
