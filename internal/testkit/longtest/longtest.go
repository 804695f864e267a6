// Package longtest keeps slow tests and random searches out of the default tests. They run with the
// build tag "long". With that tag, the flag -short selects only the quick searches, which can also
// run under the race detector.
//
// Two kinds of tests are not default tests, but gate every change: the slow cases of scripted tests
// (see [Level1]), and the safety checks of some searches (see [SafetySearch]).
package longtest

import (
	"flag"
	"path"
	"testing"
)

// Require skips a slow test unless the build tag "long" is set and -short is not.
func Require(t testing.TB) {
	t.Helper()
	if Pick(true, false) {
		t.Skip("skipping a long-running test: run it with -tags long, and without -short")
	}
}

// Search skips a quick random search unless the build tag "long" is set, or a flag such as
// -faults.seed asks for a search. A seed does not fix the order of goroutines, so such a test can
// miss a timing bound in any run.
func Search(t testing.TB) {
	t.Helper()
	requested := enabled
	flag.Visit(func(f *flag.Flag) {
		switch path.Ext(f.Name) {
		case ".seed", ".seeds", ".time":
			requested = true
		}
	})
	if !requested {
		t.Skip("skipping a random search: run it with -tags long")
	}
}

// Pick chooses a test parameter. It returns long in the runs that [Require] admits.
func Pick[T any](short, long T) T {
	if enabled && !testing.Short() {
		return long
	}
	return short
}
