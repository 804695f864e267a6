package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// printSlackEnv is the environment variable that makes the test binary print its timer slack.
const printSlackEnv = "STRATA_TEST_SLACK"

func TestRaiseTimerSlackChangesOnlyTheDefault(t *testing.T) {
	if os.Getenv(printSlackEnv) != "" { // in the child process
		raiseTimerSlack()
		now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		fmt.Print(time.Duration(now), err)
		os.Exit(0)
	}
	onlyThisTest := "-test.run=^" + t.Name() + "$"
	for _, c := range []struct{ initial, want time.Duration }{
		{defaultTimerSlack, timerSlack},
		{3 * time.Millisecond, 3 * time.Millisecond}, // set by the operator
	} {
		t.Run(c.initial.String(), func(t *testing.T) {
			cmd := exec.Command(os.Args[0], onlyThisTest)
			cmd.Env = append(os.Environ(), printSlackEnv+"=1")
			slack := func(d time.Duration) {
				if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0); err != nil {
					t.Fatal(err)
				}
			}
			runtime.LockOSThread() // a child inherits the slack of the thread that starts it
			defer runtime.UnlockOSThread()
			slack(c.initial)
			b, err := cmd.CombinedOutput()
			slack(defaultTimerSlack)
			if want := fmt.Sprint(c.want, error(nil)); err != nil || string(b) != want {
				t.Errorf("child's timer slack = %q, %v; want %q", b, err, want)
			}
		})
	}
}
