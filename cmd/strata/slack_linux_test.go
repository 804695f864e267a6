package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

// tellSlack in the environment makes this program one that tells its slack.
const tellSlack = "STRATA_TEST_SLACK"

func TestMain(m *testing.M) {
	if os.Getenv(tellSlack) == "" {
		ramdisk.Use()
		os.Exit(m.Run())
	}
	raiseTimerSlack()
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	fmt.Print(time.Duration(now), err)
}

func TestSlackenTimers(t *testing.T) {
	for _, c := range []struct{ begins, want time.Duration }{
		{defaultTimerSlack, timerSlack},
		{3 * time.Millisecond, 3 * time.Millisecond}, // somebody's choice
	} {
		t.Run(c.begins.String(), func(t *testing.T) {
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), tellSlack+"=1")
			slack := func(d time.Duration) {
				if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0); err != nil {
					t.Fatal(err)
				}
			}
			runtime.LockOSThread() // a child has the slack of the thread that starts it
			defer runtime.UnlockOSThread()
			slack(c.begins)
			b, err := cmd.CombinedOutput()
			slack(defaultTimerSlack)
			if want := fmt.Sprint(c.want, error(nil)); err != nil || string(b) != want {
				t.Errorf("%q, %v; want %q", b, err, want)
			}
		})
	}
}
