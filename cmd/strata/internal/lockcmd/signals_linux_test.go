package lockcmd

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// catchSIGINT gives SIGINT its default action in child processes, even if the tests were started in
// the background, where it is ignored.
func (f *fixture) catchSIGINT() {
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, unix.SIGINT)
	f.Cleanup(func() { signal.Stop(interrupts) })
}

// terminalScript is a bash script on a terminal. Unlike dash, bash continues after SIGINT unless
// its command has died of that signal.
type terminalScript struct {
	*fixture
	cmd      *exec.Cmd
	terminal *os.File
	out      *bufio.Reader
}

// startTerminalScript runs step, in which $0 is the strata command, and then prints its exit code.
func startTerminalScript(f *fixture, step string) *terminalScript {
	f.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		f.Skipf("bash is unavailable: %v", err)
	}
	f.catchSIGINT()
	cmd := f.command("bash", "-c", step+`; echo "next step after $?"`, os.Args[0])
	terminal := f.startOnTerminal(cmd)
	return &terminalScript{f, cmd, terminal, bufio.NewReader(terminal)}
}

// awaitCommand reads the line "ready $PPID $$", and returns those IDs.
func (s *terminalScript) awaitCommand() (locker, command int) {
	s.Helper()
	_, err := fmt.Fscanf(s.out, "ready %d %d", &locker, &command)
	s.must(err)
	return locker, command
}

func (s *terminalScript) pressCtrlC() {
	_, err := s.terminal.WriteString("\x03")
	s.must(err)
}

// expectNextStep checks the exit code with which the script continues. An empty code means that the
// script must stop.
func (s *terminalScript) expectNextStep(code string) {
	s.Helper()
	out, _ := io.ReadAll(s.out) // ends with an error when the terminal closes
	s.cmd.Wait()
	_, got, _ := strings.Cut(string(out), "next step after ")
	if strings.TrimSpace(got) != code {
		s.Errorf("output = %q, want the next step to see the exit code %q", out, code)
	}
}

const (
	locked  = `"$0" lock ` + lockPath + ` -- `
	sleeper = `sh -c 'echo ready $PPID $$; exec sleep 600'`
)

func TestUnforwardedSIGINTThatKillsCommandStopsCallingScript(t *testing.T) {
	for name, tc := range map[string]struct {
		step      string
		signal    unix.Signal // sent to "strata lock"; if 0, Ctrl-C is pressed
		toCommand bool        // signal is sent to the command instead
		code      string
	}{
		"command has the terminal": {step: locked + sleeper},
		"script has the terminal":  {step: locked + sleeper + " </dev/null"},
		"command gets the terminal later": {
			step: locked + `sh -c 'stty sane </dev/tty; echo ready $PPID $$; exec sleep 600' </dev/null`},
		"nested locks": {step: `"$0" lock /locks/outer -- ` + locked + sleeper},
		"command handles Ctrl-C": {code: "130",
			step: locked + `sh -c 'trap "exit 130" INT; echo ready $PPID $$; while :; do sleep 0.1; done'`},
		"SIGINT from another process": {step: locked + sleeper, signal: unix.SIGINT, code: "130"},
		"SIGINT while the script has the terminal": {step: locked + sleeper + " </dev/null",
			signal: unix.SIGINT, code: "130"},
		"SIGINT to the command": {step: locked + sleeper, signal: unix.SIGINT, toCommand: true},
		"SIGINT to a command without the terminal": {step: locked + sleeper + " </dev/null",
			signal: unix.SIGINT, toCommand: true, code: "130"},
		"SIGTERM": {step: locked + sleeper, signal: unix.SIGTERM, code: "143"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTerminalScript(newFixture(t), tc.step)
			locker, command := s.awaitCommand()
			switch {
			case tc.signal == 0:
				s.pressCtrlC()
			case tc.toCommand:
				s.must(unix.Kill(command, tc.signal))
			default:
				s.must(unix.Kill(locker, tc.signal))
			}
			s.expectNextStep(tc.code)
			if names := s.contenders(); len(names) != 0 {
				t.Errorf("contenders remain: %v", names)
			}
		})
	}
}

func TestCommandThatInterruptsItselfStopsCallingScriptOnlyWithTerminal(t *testing.T) {
	const step = locked + `sh -c 'kill -INT $$'`
	f := newFixture(t)
	startTerminalScript(f, step).expectNextStep("")
	startTerminalScript(f, step+" </dev/null").expectNextStep("130")
}

func TestCtrlCWhileWaitingStopsCallingScript(t *testing.T) {
	f := newFixture(t)
	held, err := lock.New(f.node, lockPath).Acquire(f.ctx)
	f.must(err)
	defer held.Release(f.ctx)
	s := startTerminalScript(f, `"$0" lock `+lockPath+` -- true`)
	polltest.Until(t, "the command to queue", 10*time.Millisecond, testTimeout,
		func() bool { return len(f.contenders()) == 2 })
	s.pressCtrlC()
	s.expectNextStep("")
	if names := f.contenders(); len(names) != 1 {
		t.Errorf("contenders = %v, want only the holder", names)
	}
}

func TestSIGINTWithoutTerminalIsExitCode(t *testing.T) {
	f := newFixture(t)
	f.catchSIGINT()
	f.run(130, "", lockPath, "--", "sh", "-c", "kill -INT $$")
	j := f.startScript("echo ready; exec sleep 600")
	j.must(j.cmd.Process.Signal(unix.SIGINT))
	j.expectEnd(130, "")
}

func TestDuplicateSIGTERMIsNotForwarded(t *testing.T) {
	j := newFixture(t).startJob()
	defer j.cmd.Wait()
	defer j.cmd.Process.Kill()
	first := time.Now()
	j.must(j.cmd.Process.Signal(unix.SIGTERM))
	j.expect("TERM\n")

	// USR1 separates the attempts. Only a later SIGTERM may reach the command.
	polltest.Until(t, "a later SIGTERM to be forwarded", 50*time.Millisecond, testTimeout, func() bool {
		j.must(j.cmd.Process.Signal(unix.SIGTERM))
		j.must(j.cmd.Process.Signal(unix.SIGUSR1))
		line, err := j.out.ReadString('\n')
		j.must(err)
		return line == "TERM\n"
	})
	if took := time.Since(first); took < time.Second {
		t.Errorf("a second SIGTERM was forwarded after %v, want at least 1s", took)
	}
}
