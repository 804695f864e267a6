// Package longtest puts slow test campaigns behind the build tag "long". The script .ci/long runs
// every test function that calls this package.
package longtest

import "testing"

// Require skips the test unless it was built with the tag "long".
func Require(t testing.TB) {
	t.Helper()
	if !enabled {
		t.Skip("skipping a long-running test: run it with -tags long")
	}
}

// Pick chooses between a test parameter's values for short and long runs, by whether the build tag
// "long" is set.
func Pick[T any](short, long T) T {
	if enabled {
		return long
	}
	return short
}
