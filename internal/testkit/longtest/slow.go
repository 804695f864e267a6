package longtest

import "testing"

// Level1 reports whether only the default tests run, because neither the build tag "integration"
// nor "long" is set. A table of slow cases then runs only a few representative ones.
//
// The stage "slow" runs the other cases for every change. It finds the tests that use Level1, [Slow]
// or [PickQuick], which only test files may call. The flag -short omits none of these cases, so they
// also run under the race detector.
func Level1() bool { return level1 }

// Slow skips a test at [Level1]. A quicker default test must cover the same feature.
func Slow(t testing.TB) {
	t.Helper()
	if level1 {
		t.Skip("skipping a slow test: run it with -tags integration")
	}
}

// PickQuick chooses a test parameter. It returns quick at [Level1], and otherwise full.
func PickQuick[T any](quick, full T) T {
	if level1 {
		return quick
	}
	return full
}
