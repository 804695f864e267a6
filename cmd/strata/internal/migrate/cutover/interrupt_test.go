//go:build integration || long

package cutover

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// interruption is a way to lose a command.
type interruption struct {
	name   string
	host   string // the command's host, if that is lost too
	reboot bool   // the host returns immediately
	pause  bool   // the command resumes after the servers have ended the switch
}

// The command is lost at each event of a cutover and a rollback, and of the fallback from a system
// that never serves. fakeEnsemble.write verifies throughout that no system serves outdated data.
func TestServersEndSwitchThatIsInterruptedAtAnyStep(t *testing.T) {
	for _, to := range []System{Strata, ZooKeeper} {
		// The Host method that fails for the new system, if any.
		for _, fault := range longtest.Pick([]string{"", "Start"}, []string{"", "Start", "Observe"}) {
			for _, x := range []interruption{
				{name: "command killed"},
				{name: "command paused", pause: true},
				{name: "first host lost", host: "a"},
				{name: "source host lost", host: "b"},
				{name: "source host rebooted", host: "b", reboot: true},
			} {
				t.Run(fmt.Sprintf("to %s/fault=%s/%s", to, fault, x.name), func(t *testing.T) {
					for at, reached := 1, true; reached && !t.Failed(); at++ {
						withLiveEnsemble(t, to, func(t *testing.T, w *liveEnsemble) {
							reached = x.check(t, w, to, fault, at)
						})
					}
				})
			}
		}
	}
}

// check interrupts a switch at the given event, and reports whether the switch has that many.
func (x interruption) check(t *testing.T, w *liveEnsemble, to System, fault string, at int) bool {
	w.inject(fault, to, "a", "b", "c")
	command := w.newProcess("")
	var events atomic.Int32
	resume, interrupted := func() {}, make(chan struct{})
	w.onEvent = func(from *process, server string, step Step) {
		counts := step == "" || from == command &&
			slices.Contains([]Step{StepPrepare, StepAccept, StepCommit, StepReady}, step)
		if !counts || int(events.Add(1)) != at {
			return
		}
		t.Logf("interrupted at event %d, step %q of %s", at, step, server)
		if x.pause {
			resume = command.pause()
		} else {
			command.kill()
		}
		if x.host != "" {
			w.loseHost(x.host)
		}
		close(interrupted)
	}
	w.start()
	result := make(chan error, 1)
	w.work.Go(func() {
		_, err := command.coordinator().Switch(command.ctx, to, false)
		result <- err
	})
	select {
	case <-interrupted:
	case err := <-result:
		result <- err
		if int(events.Load()) < at {
			return false
		}
		<-interrupted
	}
	time.Sleep(100 * time.Millisecond)
	if x.reboot {
		w.boot(x.host)
	}
	before, results, after := w.serving(), w.status(), w.serving()
	if before == "" && after == "" && !slices.ContainsFunc(results, showsUnfinishedWork) {
		t.Error("neither system serves, but the status shows no unfinished switch")
	}
	serving := w.awaitRecovery(t, recoveryLimit)
	if fault != "" && serving == to {
		t.Errorf("%s serves, want the previous system", serving)
	}
	if x.pause {
		resume()
		err := <-result
		if serving = w.awaitRecovery(t, recoveryLimit); serving == to && err != nil ||
			serving != to && !errors.Is(err, ErrAborted) {
			t.Errorf("the resumed command returned %v, but %s serves", err, serving)
		}
	}
	w.mu.Lock()
	w.repair()
	w.mu.Unlock()
	if _, err := w.command(to); err != nil {
		t.Errorf("repeated command: %v", err)
	}
	if x.host != "" && !x.reboot {
		w.boot(x.host)
	}
	if got := w.awaitRecovery(t, recoveryLimit); got != to {
		t.Errorf("%s serves after the repeated command, want %s", got, to)
	}
	return true
}

// showsUnfinishedWork reports whether a server shows that it is stopped for a switch, or that the
// start which ends a switch is pending.
func showsUnfinishedWork(r Result) bool {
	return r.Err == nil && !r.Observed.Serves() &&
		(r.Record.Promised != 0 || !r.Record.Started || r.Record.StartPending)
}
