// Package polltest lets tests wait for a condition that has no notification. It works on the real
// clock and in a testing/synctest bubble.
package polltest

import (
	"errors"
	"testing"
	"time"
)

var errFalse = errors.New("condition is false")

// Until calls cond immediately and then once per interval until it returns true. It fails the test
// if timeout elapses first. The description names the awaited condition in the failure message.
//
// Until does not interrupt a call that blocks. Like t.Fatal, it must be called from the test's
// goroutine.
func Until(t testing.TB, description string, interval, timeout time.Duration, cond func() bool) {
	t.Helper()
	UntilNoError(t, description, interval, timeout, func() error {
		if !cond() {
			return errFalse
		}
		return nil
	})
}

// UntilNoError is like [Until], but waits for check to return nil. The failure message includes
// the last error.
func UntilNoError(
	t testing.TB, description string, interval, timeout time.Duration, check func() error,
) {
	t.Helper()
	start := time.Now()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for err := check(); err != nil; err = check() {
		// Compare the time instead of selecting on a timeout timer. If both timers fired at the
		// same fake time, a select would choose between them randomly.
		<-ticker.C
		if time.Since(start) > timeout {
			t.Fatalf("%s: timed out after %v: %v", description, timeout, err)
			return
		}
	}
}
