package faketime

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestWithinAllowsMoreThanDefaultLimit(t *testing.T) {
	var elapsed time.Duration
	TestWithin(t, 3*DefaultLimit, func(*testing.T) {
		start := time.Now()
		<-time.After(2 * DefaultLimit)
		elapsed = time.Since(start)
	})
	if elapsed != 2*DefaultLimit {
		t.Errorf("elapsed fake time = %v, want %v", elapsed, 2*DefaultLimit)
	}
}

// waitForever blocks with a pending timer, so that synctest detects no deadlock.
func waitForever() {
	for range time.Tick(time.Second) {
	}
}

func TestEndlessWaitFailsWithItsStack(t *testing.T) {
	const childEnv = "FAKETIME_TEST_CHILD"
	for name, test := range map[string]func(*testing.T){
		"body":    func(*testing.T) { waitForever() },
		"cleanup": func(t *testing.T) { t.Cleanup(waitForever) },
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(childEnv) != "" {
				Test(t, test)
				return
			}
			child := exec.Command(os.Args[0], "-test.run", t.Name(), "-test.timeout", "1m")
			child.Env = append(os.Environ(), childEnv+"=1")
			out, err := child.CombinedOutput()
			if err == nil {
				t.Error("the blocked test passed, want a failure")
			}
			for _, want := range []string{t.Name() + " did not finish within", "waitForever"} {
				if !strings.Contains(string(out), want) {
					t.Errorf("output of the blocked test lacks %q:\n%s", want, out)
				}
			}
		})
	}
}

// A goroutine that receives from an expired timer runs that timer on its own thread.
func TestConcurrentTimersDoNotCrashRaceDetector(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var receivers sync.WaitGroup
		for range 8 {
			receivers.Go(func() {
				for range 10_000 {
					<-time.After(0)
				}
			})
		}
		receivers.Wait()
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS after the test = %d, want %d", after, before)
	}
}
