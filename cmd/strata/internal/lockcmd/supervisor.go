package lockcmd

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/procgroup"
	"github.com/strata-coord/strata/coord/lock"
)

const (
	// revokedGrace limits the time between SIGTERM and SIGKILL if the lock is lost without warning,
	// because another holder may already be running.
	revokedGrace = time.Second
	// lingerTimeout is how long processes may keep running under the lock after the command has
	// exited. They are often still writing its output, as in "dump | tee >(gzip > dump.gz)".
	lingerTimeout = 10 * time.Second
	// drainInterval is the time between checks whether a process group is empty.
	drainInterval = 25 * time.Millisecond
)

// supervisor runs a command and ensures that its process group ends before the lock does.
type supervisor struct {
	held     *lock.Held
	watchdog *procgroup.Watchdog
	signals  <-chan os.Signal
	notify   func(format string, args ...any) // prints a notice

	// deadline is when the group must be killed unless the session is renewed. It is the lock's
	// State.Until, which leaves a margin before the cluster can expire the session.
	deadline time.Time
	grace    time.Duration // time between SIGTERM and SIGKILL

	interrupted bool            // a request to terminate has been forwarded
	ctrlC       procgroup.CtrlC // the Ctrl-C that has killed the command, if any; set by run
}

// run runs command and returns its exit status when no process of its group can continue. The error
// wraps lock.ErrLost if the lock did not last that long. Any other error means that the command
// could not be started.
func (s *supervisor) run(command *exec.Cmd) (status int, err error) {
	if err := s.checkLock(); err != nil {
		return 0, fmt.Errorf("the command was not started: %w", err)
	}
	group, err := procgroup.Start(command)
	if err != nil {
		return 0, err
	}
	if err = s.awaitCommand(group); err != nil {
		err = fmt.Errorf("the command was stopped: %w", err)
	} else if err = s.awaitGroup(group); err != nil {
		err = fmt.Errorf("the command's background processes were stopped: %w", err)
	}
	s.terminate(group)
	status = group.Close()
	s.ctrlC = group.CtrlC()
	s.watchdog.Close() // the group's ID can now be reused
	return status, err
}

// checkLock updates the time at which the command must be killed, from the lock's lease. It returns
// an error if the lock is lost, or if only the grace period between SIGTERM and SIGKILL remains. If
// the lease's end is unknown, the previous deadline stays in effect.
func (s *supervisor) checkLock() error {
	state := s.held.State()
	if state.Phase == lock.Lost {
		s.grace = min(s.grace, revokedGrace)
		return state.Lost
	}
	if !state.Until.IsZero() {
		s.deadline, s.grace = state.Until, state.Until.Sub(state.Renewed)/3
	}
	if time.Until(s.deadline) <= s.grace {
		return s.notRenewed()
	}
	return nil
}

func (s *supervisor) notRenewed() error {
	return fmt.Errorf("%s: %w: %v", s.held.Path(), lock.ErrLost, lock.NotRenewed)
}

// checkLockLasted returns an error if the lock is lost, or if the watchdog may have killed the
// group while this process was stopped.
func (s *supervisor) checkLockLasted() error {
	if state := s.held.State(); state.Phase == lock.Lost {
		return state.Lost
	}
	if time.Until(s.deadline) <= 0 {
		return s.notRenewed()
	}
	return nil
}

// awaitCommand waits until the command exits or checkLock fails.
func (s *supervisor) awaitCommand(group *procgroup.Group) error {
	for !s.awaitEvent(group, group.Exited(), s.grace) {
		if err := s.checkLock(); err != nil {
			return err
		}
	}
	return s.checkLockLasted()
}

// awaitGroup lets the processes that outlive the command finish. It waits until the group is empty,
// lingerTimeout has passed, termination is requested, or checkLock fails.
func (s *supervisor) awaitGroup(group *procgroup.Group) error {
	const signalNotice = "stopping the command's background processes after a termination signal; their output may be incomplete"
	if group.Interrupted() {
		return nil // the exit code shows that the work is incomplete
	}
	if s.interrupted { // the command has survived the signal, and may report success
		if !group.Empty() {
			s.notify(signalNotice)
		}
		return nil
	}

	for exited := time.Now(); !group.Empty(); {
		if err := s.checkLock(); err != nil {
			return err
		}
		if time.Since(exited) >= lingerTimeout {
			s.notify("stopping the command's background processes, which are still running %v after it exited; to let them finish, make the command wait for them", lingerTimeout)
			break
		}
		s.awaitEvent(group, nil, drainInterval)
		if s.interrupted {
			s.notify(signalNotice)
			break
		}
	}
	return s.checkLockLasted()
}

// awaitEvent arms the watchdog, and blocks until done is closed, a signal has been forwarded, the
// lock must be checked, or limit has passed. It reports whether done ended the wait.
func (s *supervisor) awaitEvent(
	group *procgroup.Group, done <-chan struct{}, limit time.Duration,
) bool {
	s.watchdog.Arm(group, s.deadline)
	// Wake up in time to send SIGTERM before the lock's lease ends, and often enough to pass each
	// lease renewal on to the watchdog process.
	next := min(time.Until(s.deadline)-s.grace, s.grace/3, limit)
	select {
	case <-done:
		return true
	case sig := <-s.signals:
		group.Forward(sig)
		s.interrupted = s.interrupted || procgroup.ExitStatus(sig) != 0
	case <-s.held.Context().Done():
	case <-time.After(next):
	}
	return false
}

// terminate sends SIGTERM to the group and waits until it is empty, the grace period is over, or
// the deadline has passed.
func (s *supervisor) terminate(group *procgroup.Group) {
	if group.Empty() {
		return
	}
	group.Forward(syscall.SIGTERM)
	over := time.After(min(s.grace, time.Until(s.deadline)))
	tick := time.NewTicker(drainInterval)
	defer tick.Stop()
	for !group.Empty() {
		select {
		case sig := <-s.signals:
			group.Forward(sig)
		case <-tick.C:
		case <-over:
			return
		}
	}
}
