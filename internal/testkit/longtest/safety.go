package longtest

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

var safetyOnly = flag.Bool("search.safety", false,
	"let random searches only log a missed timing or liveness bound, and fail if they check nothing")

var replaying = flag.Bool("search.replay", false,
	"run only the selected seeds, and leave it to .ci/replay to check the coverage of all its processes")

// Replaying reports whether .ci/replay has started this process to run a single seed.
func Replaying() bool { return *replaying }

// SafetySearch replaces [Search] in a search that gates every change. .ci/safety must list the
// test, and runs it with the flag -search.safety.
//
// Such a search makes two kinds of checks. A safety check, such as "a lock never has two holders",
// holds in every execution. Its violation is a bug even if the seed does not repeat it, so the
// search reports it with t.Errorf. A liveness check, such as "all members catch up within a
// minute", can fail in a rare but correct execution, so the search reports it with [Livenessf].
//
// A cluster that does nothing passes every safety check. The search therefore names the subjects of
// its checks, such as "grants", and counts them in the returned Coverage. With -search.safety, the
// test fails if all its seeds together have not checked each subject at least once. .ci/replay
// runs each seed in its own process, and makes that check itself. It omits -search.safety for the
// searches that shrink the product's limits, so their liveness failures count.
func SafetySearch(t testing.TB, subject string, more ...string) *Coverage {
	t.Helper()
	if !*safetyOnly {
		Search(t)
	}
	c := &Coverage{counts: map[string]int{subject: 0}}
	for _, subject := range more {
		c.counts[subject] = 0
	}
	t.Cleanup(func() { c.report(t) })
	return c
}

// Livenessf reports that a search has missed a bound on time or progress. It fails the test like
// t.Errorf, but with -search.safety it only logs the message. The caller must skip the checks that
// depend on the missing progress, and should still make all others.
func Livenessf(t testing.TB, format string, args ...any) {
	t.Helper()
	message := fmt.Sprintf(format, args...)
	if *safetyOnly {
		t.Logf("%s ignores a liveness failure: %s", t.Name(), message)
	} else {
		t.Errorf("liveness: %s", message)
	}
}

// Coverage counts the subjects that a search has checked. It is safe for concurrent use, and its
// zero value is ready for use.
type Coverage struct {
	mu     sync.Mutex
	counts map[string]int // guarded by mu
}

// Add records that the search has checked n more instances of a subject.
func (c *Coverage) Add(subject string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = make(map[string]int)
	}
	c.counts[subject] += n
}

// report logs the counts in a line that .ci/safety and .ci/replay require.
func (c *Coverage) report(t testing.TB) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var counts []string
	for _, subject := range slices.Sorted(maps.Keys(c.counts)) {
		if c.counts[subject] == 0 && *safetyOnly && !*replaying {
			t.Errorf("the search checked no %s, want at least one", subject)
		}
		counts = append(counts, fmt.Sprint(c.counts[subject], " ", subject))
	}
	t.Logf("%s checked %s", t.Name(), strings.Join(counts, ", "))
}
