// Package faketime runs tests on the fake clock of testing/synctest, with a deadline.
//
// synctest reports a deadlock only if no timer is pending. Members and agents always have timers,
// so a test that waits for a missing event would advance the clock until go test times out. The
// deadline is on the fake clock, and therefore does not depend on the speed of the machine.
package faketime

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// DefaultLimit is the fake time that [Test] allows. It leaves time for an outage of an hour.
const DefaultLimit = 2 * time.Hour

// Test calls [TestWithin] with [DefaultLimit].
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	TestWithin(t, DefaultLimit, test)
}

// TestWithin is like [synctest.Test], but the test and its cleanup functions must finish within
// limit on the fake clock. A blocked goroutine cannot be stopped, so otherwise the test binary
// panics with the test's stack, as it does when go test times out.
func TestWithin(t *testing.T, limit time.Duration, test func(*testing.T)) {
	t.Helper()
	relaxGC()
	defer limitCPUs()()
	synctest.Test(t, func(t *testing.T) {
		header, _, _ := strings.Cut(string(debug.Stack()), "[") // such as "goroutine 7 "
		deadline := time.AfterFunc(limit, func() {
			panic(fmt.Sprintf("%s did not finish within %v of fake time: if it needs more, use faketime.TestWithin\n\n%s",
				t.Name(), limit, stackOf(header)))
		})
		t.Cleanup(func() { deadline.Stop() })
		test(t)
	})
}

// relaxGC trades memory for CPU time in the rest of the process, unless GOGC is set. Simulations
// allocate much and retain little, so the default setting would collect almost constantly.
var relaxGC = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
})

// stackOf returns the stack trace that starts with header.
func stackOf(header string) string {
	all := make([]byte, 64<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if strings.HasPrefix(stack, header) {
			return stack
		}
	}
	return "set GOTRACEBACK=all to print the stacks"
}
