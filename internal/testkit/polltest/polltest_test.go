package polltest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// recorder captures a failure instead of failing the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestUntilPollsUntilConditionHoldsOrTimesOut(t *testing.T) {
	for _, tc := range []struct {
		trueAfter time.Duration
		calls     int
		failure   string
	}{
		{0, 1, ""},
		{1500 * time.Millisecond, 3, ""},
		{5 * time.Second, 6, ""},
		{5*time.Second + 1, 6, "ready: timed out after 5s: condition is false"},
	} {
		faketime.Test(t, func(t *testing.T) {
			r, start, calls := &recorder{TB: t}, time.Now(), 0
			polltest.Until(r, "ready", time.Second, 5*time.Second, func() bool {
				calls++
				return time.Since(start) >= tc.trueAfter
			})
			if calls != tc.calls || r.failure != tc.failure {
				t.Errorf("true after %v: %d calls, failure %q; want %d, %q", tc.trueAfter, calls,
					r.failure, tc.calls, tc.failure)
			}
		})
	}
}

func TestUntilNoErrorReportsLastError(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r, calls := &recorder{TB: t}, 0
		polltest.UntilNoError(r, "ready", time.Second, 2*time.Second, func() error {
			calls++
			return fmt.Errorf("attempt %d", calls)
		})
		if want := "ready: timed out after 2s: attempt 3"; r.failure != want {
			t.Errorf("failure = %q, want %q", r.failure, want)
		}
	})
}
