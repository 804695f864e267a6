package lockcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
	"github.com/strata-coord/strata/internal/testkit/userenv"
	"github.com/strata-coord/strata/tiers"
)

const (
	lockPath    = "/locks/job"
	testTimeout = time.Minute
)

// TestMain lets the test binary act as "strata lock".
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "lock" {
		userenv.ClearSettings()
		ramdisk.Use()
		os.Exit(m.Run())
	}
	cmd := New()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(os.Args[2:])
	var code cli.ExitCode
	if err := cmd.Execute(); err != nil && !errors.As(err, &code) {
		cli.PrintError(os.Stderr, err)
		code = 1
	}
	os.Exit(int(code))
}

type fixture struct {
	*testing.T
	ctx     context.Context
	node    *coord.Node
	address string
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	node, err := coord.Open(ctx, coord.Config{Name: "m", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		BootstrapExpect: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	f := &fixture{T: t, ctx: ctx, node: node}
	f.must(node.Ready(ctx))
	f.address = node.Status().Address
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// command returns a command that has no controlling terminal and uses the fixture's member.
func (f *fixture) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(f.ctx, name, args...)
	cmd.Env = append(os.Environ(), "STRATA_MEMBERS="+f.address, "GORACE=atexit_sleep_ms=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

func (f *fixture) lock(args ...string) *exec.Cmd {
	return f.command(os.Args[0], append([]string{"lock"}, args...)...)
}

// startOnTerminal starts cmd on a new pseudo-terminal, and returns the terminal's master side.
func (f *fixture) startOnTerminal(cmd *exec.Cmd) *os.File {
	f.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		f.Skipf("pseudo-terminals are unavailable: %v", err)
	}
	f.Cleanup(func() { master.Close() })
	f.must(unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(master.Fd()), unix.TIOCGPTN)
	f.must(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	f.must(err)
	defer tty.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr.Setctty = true
	f.must(cmd.Start())
	return master
}

// run runs "strata lock" to completion and checks its exit code and a part of its output.
func (f *fixture) run(code int, want string, args ...string) {
	f.Helper()
	cmd := f.lock(args...)
	cmd.Stdin = strings.NewReader("input\n")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		f.Errorf("%q: %v: %s\nwant exit code %d and %q", args, err, out, code, want)
	}
}

func (f *fixture) contenders() []string {
	f.Helper()
	names, err := f.node.Children(f.ctx, lockPath)
	f.must(err)
	return names
}

// job is a "strata lock" whose command writes to a FIFO. The FIFO reaches EOF when the command and
// all its children have exited.
type job struct {
	*fixture
	cmd *exec.Cmd
	out *bufio.Reader
}

// startJob runs a command that reports signals but survives them, and whose child ignores SIGTERM.
// It returns when "strata lock" is forwarding signals. The processes exit at the end of the test,
// when their stdin is closed.
func (f *fixture) startJob(flags ...string) *job {
	f.Helper()
	fifo := filepath.Join(f.TempDir(), "fifo")
	f.must(unix.Mkfifo(fifo, 0o600))
	keepOpen, err := os.OpenFile(fifo, os.O_RDWR, 0)
	f.must(err)
	defer keepOpen.Close()
	r, err := os.Open(fifo)
	f.must(err)
	f.Cleanup(func() { r.Close() })
	f.must(r.SetReadDeadline(time.Now().Add(testTimeout)))
	const script = `exec >"$0" 3<&0
		trap 'echo TERM' TERM; trap 'echo USR1' USR1; trap 'exit 9' QUIT
		(trap '' TERM USR1 QUIT; echo ready; read line <&3) &
		while ! wait; do :; done`
	cmd := f.lock(append(flags, lockPath, "--", "sh", "-c", script, fifo)...)
	cmd.Stderr = os.Stderr
	stdin, w, err := os.Pipe()
	f.must(err)
	defer stdin.Close()
	f.Cleanup(func() { w.Close() })
	cmd.Stdin = stdin
	f.must(cmd.Start())
	j := &job{fixture: f, cmd: cmd, out: bufio.NewReader(r)}
	j.expect("ready\n")
	f.must(cmd.Process.Signal(unix.SIGUSR1))
	j.expect("USR1\n")
	return j
}

// expect reads a line, or EOF if want is empty.
func (j *job) expect(want string) {
	j.Helper()
	if got, err := j.out.ReadString('\n'); got != want || err != nil && err != io.EOF {
		j.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func (j *job) expectExit(code cli.ExitCode) {
	j.Helper()
	if err := j.cmd.Wait(); j.cmd.ProcessState.ExitCode() != int(code) {
		j.Errorf("Wait() = %v, want exit code %v", err, code)
	}
}

func TestLockCommandExitCodeReflectsOutcome(t *testing.T) {
	f := newFixture(t)
	f.run(7, "input /locks/job", lockPath, "--", "sh", "-c",
		`read line; echo $line $STRATA_LOCK_PATH; exit 7`)
	f.run(137, "", lockPath, "--no-wait", "--", "sh", "-c", "kill -KILL $$")
	f.run(127, "no-such-command", lockPath, "--", "no-such-command")
	f.run(126, "", lockPath, "--", t.TempDir())
	f.run(1, "usage", lockPath, "true")
	f.run(1, "invalid lock path", "job", "--", "true")
	f.run(1, "mutually exclusive", lockPath, "--wait", "1s", "--no-wait", "--", "true")
	f.run(1, "strong tier", "/services/job", "--", "true")

	held, err := lock.New(f.node, lockPath).TryAcquire(f.ctx)
	f.must(err)
	f.run(75, "held by another", lockPath, "--no-wait", "--", "true")
	f.run(75, "held by another", lockPath, "--wait", "0", "--", "true")
	f.run(75, "--wait time", lockPath, "--wait", "100ms", "--", "true")

	queued := func() bool { return len(f.contenders()) == 2 }
	interrupted := &job{fixture: f, cmd: f.lock(lockPath, "--", "true")}
	f.must(interrupted.cmd.Start())
	polltest.Until(t, "the command to queue", 10*time.Millisecond, testTimeout, queued)
	f.must(interrupted.cmd.Process.Signal(unix.SIGTERM))
	interrupted.expectExit(143)

	next := &job{fixture: f, cmd: f.lock(lockPath, "--", "sh", "-c",
		fmt.Sprintf(`test "$STRATA_LOCK_TOKEN" -gt %d`, held.Token()))}
	f.must(next.cmd.Start())
	polltest.Until(t, "the command to queue", 10*time.Millisecond, testTimeout, queued)
	f.must(held.Release(f.ctx))
	next.expectExit(0)
	if names := f.contenders(); len(names) != 0 {
		t.Errorf("contenders remain: %v", names)
	}
}

func TestLoginGrantsAccessToProtectedLock(t *testing.T) {
	f := newFixture(t)
	acl := []tiers.ACL{{Perms: tiers.PermAll, Who: config.Digest("ann", "pw")}}
	_, err := tiers.Do(f.ctx, f.node.Tier(), tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate,
		Path: "/private", ACL: acl}}})
	f.must(err)
	login := filepath.Join(t.TempDir(), "login")
	f.must(os.WriteFile(login, []byte("ann:pw\n"), 0o600))
	f.run(1, "/private/", "/private", "--", "true")
	f.run(0, "", "/private", "--login", login, "--", "true")
}

// TestChildCommandReadsTerminalAndReturnsItToShell checks that the command can read the terminal,
// also in a pipeline and after Ctrl-Z, and that the calling shell gets the terminal back.
func TestChildCommandReadsTerminalAndReturnsItToShell(t *testing.T) {
	f := newFixture(t)
	cmd := f.command("sh", "-c", `
		"$0" lock /locks/job -- sh -c 'echo first; read x; echo "got $x"'
		"$0" lock /locks/job -- sh -c 'read x; echo "got $x"' | cat
		read x; echo "got $x"`, os.Args[0])
	master := f.startOnTerminal(cmd)
	lines := bufio.NewScanner(master)
	for _, step := range [][2]string{{"", "first"}, {"\x1aa\n", "got a"}, {"b\n", "got b"},
		{"c\n", "got c"}} {
		_, err := master.WriteString(step[0])
		f.must(err)
		for !strings.Contains(lines.Text(), step[1]) {
			if !lines.Scan() {
				t.Fatalf("the terminal closed before %q", step[1])
			}
			t.Log(lines.Text())
		}
	}
	f.must(cmd.Wait())
}

func TestTimeoutAdjustmentAndConnectionLossAreReported(t *testing.T) {
	f := newFixture(t)
	f.run(0, "--session-timeout 1s is outside the cluster's limits; using 4s", lockPath,
		"--session-timeout", "1s", "--", "true")

	// The holder is another process, so that closing the member does not release the lock.
	holder := f.startJob()
	defer holder.cmd.Wait()
	defer holder.cmd.Process.Kill()
	waiter := f.lock(lockPath, "--", "true")
	stderr, err := waiter.StderrPipe()
	f.must(err)
	f.must(waiter.Start())
	defer waiter.Wait()
	defer waiter.Process.Kill()
	polltest.Until(t, "the command to queue", 10*time.Millisecond, testTimeout,
		func() bool { return len(f.contenders()) == 2 })
	f.must(f.node.Close())
	line, err := bufio.NewReader(stderr).ReadString('\n')
	if !strings.Contains(line, "lost the connection") {
		t.Errorf("the waiter printed %q, %v, want a notice of the lost connection", line, err)
	}
}
