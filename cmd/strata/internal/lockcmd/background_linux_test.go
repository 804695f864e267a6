package lockcmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/procgroup"
	"github.com/strata-coord/strata/coord/lock"
)

// These tests cover the processes that remain in the group when the command exits.

const (
	// afterCommand makes a background process wait until the command has exited and been reaped.
	afterCommand = `while kill -0 $$ 2>/dev/null; do sleep 0.01; done; `
	// copyLine starts a background process that prints "ready" after the command's exit, and then
	// copies one line from stdin to stdout.
	copyLine = `exec 3<&0; (` + afterCommand + `echo ready; read line <&3; echo "$line") & `

	timeoutNotice = "still running 10s after it exited"
	signalNotice  = "after a termination signal"
)

// scriptJob is a "strata lock" that runs a shell script. Its output reaches EOF when "strata lock"
// and all processes of the script have exited.
type scriptJob struct {
	job
	stdin  io.Writer
	stderr strings.Builder
}

// startScript returns when the script has printed "ready".
func (f *fixture) startScript(script string, flags ...string) *scriptJob {
	f.Helper()
	j := &scriptJob{fixture: f}
	j.cmd = f.lock(append(flags, lockPath, "--", "sh", "-c", script)...)
	var err error
	j.stdin, err = j.cmd.StdinPipe()
	f.must(err)
	r, w, err := os.Pipe()
	f.must(err)
	f.Cleanup(func() { r.Close() })
	f.must(r.SetReadDeadline(time.Now().Add(testTimeout)))
	j.cmd.Stdout, j.cmd.Stderr, j.out = w, &j.stderr, bufio.NewReader(r)
	f.must(errors.Join(j.cmd.Start(), w.Close()))
	j.expect("ready\n")
	return j
}

// expectEnd checks that all processes exit without further output, and that stderr has one line
// with the given notice, or none if that is empty.
func (j *scriptJob) expectEnd(code cli.ExitCode, notice string) {
	j.Helper()
	j.expect("")
	j.expectExit(code)
	got := j.stderr.String()
	if !strings.Contains(got, notice) || strings.Count(got, "\n") != min(len(notice), 1) {
		j.Errorf("stderr = %q, want only %q", got, notice)
	}
}

func TestBackgroundProcessFinishesUnderLock(t *testing.T) {
	j := newFixture(t).startScript(copyLine + "exit 7")
	j.run(75, "held by another", lockPath, "--no-wait", "--", "true")
	fmt.Fprintln(j.stdin, "output")
	j.expect("output\n")
	j.expectEnd(7, "")
	if names := j.contenders(); len(names) != 0 {
		t.Errorf("contenders remain: %v", names)
	}
}

// The test calls the supervisor, because another process cannot tell when the wait has begun.
func TestTerminationSignalEndsWaitForBackgroundProcesses(t *testing.T) {
	f := newFixture(t)
	held, err := lock.New(f.node, lockPath).Acquire(f.ctx)
	f.must(err)
	watchdog, err := procgroup.StartWatchdog("lock", "--watchdog")
	f.must(err)
	defer watchdog.Close()
	group, err := procgroup.Start(exec.Command("sh", "-c", "trap '' TERM; sleep 600 &"))
	f.must(err)
	defer group.Close()
	signals := make(chan os.Signal, 2)
	signals <- unix.SIGWINCH // not a request to terminate
	signals <- unix.SIGTERM
	var notices strings.Builder
	s := &supervisor{held: held, watchdog: watchdog, signals: signals,
		notify: func(format string, args ...any) { fmt.Fprintf(&notices, format, args...) }}
	f.must(s.checkLock())
	f.must(s.awaitGroup(group))
	if len(signals) > 0 {
		t.Error("the wait ended before SIGTERM")
	}
	if got := notices.String(); !strings.Contains(got, signalNotice) {
		t.Errorf("notices = %q, want %q", got, signalNotice)
	}
}

func TestBackgroundProcessesAreNotAwaitedAfterTerminationSignal(t *testing.T) {
	// The background process ignores SIGINT.
	const script = `exec 3<&0; trap 'exit 7' INT; (echo ready; read line <&3) & wait`
	j := newFixture(t).startScript(script)
	j.must(j.cmd.Process.Signal(unix.SIGINT))
	j.expectEnd(7, signalNotice)
}

func TestSurvivedSignalCausesNoticeOnlyIfProcessesAreStopped(t *testing.T) {
	const background = `(trap '' HUP; echo ready; read line <&3) & `
	for name, tc := range map[string]struct {
		script string
		code   cli.ExitCode
		notice string
	}{
		"a process remains":  {`trap 'exit 0' HUP; ` + background + `wait`, 0, signalNotice},
		"no process remains": {`trap 'exit 0' HUP; echo ready; while :; do :; done`, 0, ""},
		"the command dies":   {background + `wait`, 129, ""},
	} {
		t.Run(name, func(t *testing.T) {
			// A caught signal has its default action in a child, even if the tests run under nohup.
			hangups := make(chan os.Signal, 1)
			signal.Notify(hangups, unix.SIGHUP)
			defer signal.Stop(hangups)

			j := newFixture(t).startScript("exec 3<&0; " + tc.script)
			j.must(j.cmd.Process.Signal(unix.SIGHUP))
			j.expectEnd(tc.code, tc.notice)
		})
	}
}

func TestLostLockEndsWaitForBackgroundProcesses(t *testing.T) {
	j := newFixture(t).startScript(copyLine + "exit 0")
	j.must(j.node.Delete(j.ctx, lockPath+"/"+j.contenders()[0]))
	j.expectEnd(exitLost, "stopped: "+lockPath)
}

func TestCtrlCStopsBackgroundProcesses(t *testing.T) {
	for name, tc := range map[string]struct {
		script string
		code   int
	}{
		"while the command runs": {`trap 'exit 130' INT; (echo ready; exec sleep 600) & wait`, 130},
		// The last field that the process reads is the terminal's foreground group.
		"after the command's exit": {`(while read _ _ _ _ _ _ _ group _ </proc/self/stat
			[ $group = $$ ]; do sleep 0.01; done; echo ready; exec sleep 600) & exit 7`, 7},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			cmd := f.lock(lockPath, "--", "sh", "-c", tc.script)
			terminal := f.startOnTerminal(cmd)
			out := bufio.NewReader(terminal)
			if line, err := out.ReadString('\n'); !strings.Contains(line, "ready") {
				t.Fatalf("read %q, %v; want ready", line, err)
			}
			_, err := terminal.WriteString("\x03")
			f.must(err)
			rest, _ := io.ReadAll(out) // ends with an error when the terminal closes
			if strings.Contains(string(rest), timeoutNotice) {
				t.Errorf("output = %q, want no wait after Ctrl-C", rest)
			}
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != tc.code {
				t.Errorf("Wait() = %v, want exit code %d", err, tc.code)
			}
		})
	}
}
