package discovery_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// adoptOrphans makes the test process inherit orphans, as PID 1 of a container does. The setting is
// process-wide, so the test must not be parallel.
func adoptOrphans(t *testing.T) {
	const setChildSubreaper = 36
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0); errno != 0 {
		t.Skipf("become a subreaper: %v", errno)
	}
	t.Cleanup(func() { syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 0, 0) })
}

// scriptCheck returns a check that runs a shell script, and a function that waits for the PID that
// the script writes to the file "$1".
func scriptCheck(t *testing.T, script string) (discovery.Check, func() int) {
	file := filepath.Join(t.TempDir(), "pid")
	return discovery.Command(time.Millisecond, "sh", "-c", script, "sh", file), func() int {
		t.Helper()
		var pid int
		polltest.UntilNoError(t, "read the PID", time.Millisecond, time.Minute, func() (err error) {
			text, _ := os.ReadFile(file)
			pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
			return err
		})
		return pid
	}
}

// wantReaped fails if the process is still running or is a zombie.
func wantReaped(t *testing.T, pid int) {
	t.Helper()
	if syscall.Kill(pid, syscall.SIGKILL) == nil {
		t.Errorf("process %d outlived its check", pid)
	}
}

func TestCommandIgnoresAndKillsBackgroundChild(t *testing.T) {
	adoptOrphans(t)
	for status := range 3 {
		check, child := scriptCheck(t, `sleep 600 & echo $! >"$1"; echo WARNING; exit `+strconv.Itoa(status))
		err := check.Probe(t.Context())
		if (err == nil) != (status == 0) || errors.Is(err, discovery.ErrWarning) != (status == 1) {
			t.Errorf("Probe() with exit status %d = %v, want nil for 0, a warning for 1, and an error for 2",
				status, err)
		}
		wantReaped(t, child())
	}
}

func TestCommandIgnoresDaemonHoldingOutput(t *testing.T) {
	check, daemon := scriptCheck(t, `command -v setsid || exit 9
		setsid sh -c 'echo $$ >"$1"; exec sleep 600' sh "$1" &
		until test -s "$1"; do sleep 0.01; done`)
	err := check.Probe(t.Context())
	if err != nil && strings.Contains(err.Error(), "exit status 9") {
		t.Skip("setsid is not installed")
	}
	syscall.Kill(daemon(), syscall.SIGKILL)
	if err != nil {
		t.Error(err)
	}
}

func TestCommandKillsPipelineWhenContextExpires(t *testing.T) {
	adoptOrphans(t)
	check, child := scriptCheck(t, `(trap '' TERM; sleep 600 & echo $! >"$1"; wait) | cat`)
	ctx, expire := context.WithCancelCause(t.Context())
	defer expire(nil)
	result := make(chan error, 1)
	go func() { result <- check.Probe(ctx) }()
	pid := child()
	expire(context.DeadlineExceeded)
	if err := <-result; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
	wantReaped(t, pid)
}

func TestCloseKillsRunningCommand(t *testing.T) {
	adoptOrphans(t)
	c := &cluster{Cluster: clustertest.New(memtier.Options{Contract: memtier.Full}), t: t}
	defer c.Stop()
	m := c.member()
	defer m.Leave()
	// The first probe, which Register waits for, passes. The second one hangs.
	check, child := scriptCheck(t,
		`test -e "$1" || { : >"$1"; exit; }; sleep 600 & echo $! >"$1"; wait`)
	check.Timeout = time.Hour
	r := m.register(t, discovery.Instance{Addr: "a:1", Check: check})
	pid := child()
	unregister(t, r)
	wantReaped(t, pid)
}
