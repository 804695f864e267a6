// Package longtest puts slow test campaigns behind the build tag "long". The script .ci/long runs
// every test function that calls this package.
package longtest

import "testing"

// Require skips the test unless it was built with the tag.
func Require(t testing.TB) {
	t.Helper()
	if !enabled {
		t.Skip("skipping a long-running test: run it with -tags long")
	}
}

// Pick returns long if the test was built with the tag, and short otherwise.
func Pick[T any](short, long T) T {
	if enabled {
		return long
	}
	return short
}
