// Package lockcmd implements "strata lock", which runs a command while holding a lock.
package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log" //nolint:depguard // prints plain-text notices from several goroutines
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/procgroup"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// The exit codes of the command itself. They are outside the range that most programs use; 126 and
// 127 have the same meaning as in a shell.
const (
	exitBusy      cli.ExitCode = 75
	exitLost      cli.ExitCode = 76
	exitCannotRun cli.ExitCode = 126
	exitNoCommand cli.ExitCode = 127
)

// releaseTimeout bounds the attempt to release the lock. If the attempt fails, the lock is released
// when its session ends.
const releaseTimeout = 3 * time.Second

// outageInterval is how often a waiter checks its connection.
const outageInterval = 250 * time.Millisecond

// options holds the flags of the command.
type options struct {
	cluster        cli.ClusterClient
	login          string
	wait           time.Duration
	noWait         bool
	sessionTimeout time.Duration
	timeoutGiven   bool // --session-timeout was set
	watchdog       bool // this process is the watchdog of another "strata lock"
}

// New returns the "lock" command.
func New() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "lock PATH -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Long: `Acquire the lock at PATH, run COMMAND, and release the lock when COMMAND exits.
PATH must be on a strong or readonly route. COMMAND receives the fencing token in STRATA_LOCK_TOKEN
and PATH in STRATA_LOCK_PATH. It inherits stdin, stdout and stderr, and signals are forwarded to it.

If the session cannot be renewed, COMMAND's process group receives SIGTERM, and then SIGKILL before
the lock can pass to another holder. When COMMAND exits, other processes in the group may finish
under the lock for up to 10 seconds, and are then stopped in the same way. After SIGHUP, SIGINT,
SIGQUIT or SIGTERM, they are stopped without that wait.

The exit code is that of COMMAND, or 128 plus the number of the signal that terminated it. It is 75
if --wait or --no-wait gave up, 76 if the lock was lost, 126 if COMMAND cannot be executed, 127 if
COMMAND was not found, and 1 on any other failure.

If a terminal's Ctrl-C kills COMMAND or ends the wait, "strata lock" releases the lock and passes
SIGINT on, so that a calling script stops too. A shell reports that as exit code 130.`,
		Example: `  strata lock /locks/migrate -- ./migrate.sh
  strata lock /locks/nightly --no-wait -- sh -c 'backup --token "$STRATA_LOCK_TOKEN"'`,
		Args: func(cmd *cobra.Command, args []string) error {
			if !o.watchdog && (cmd.ArgsLenAtDash() != 1 || len(args) < 2) {
				return fmt.Errorf(`want one path, "--" and a command: usage: strata %s: see %q`,
					cmd.Use, cmd.CommandPath()+" --help")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.watchdog {
				return procgroup.RunWatchdog()
			}
			if err := o.validate(args[0], cmd.Flags().Changed("wait")); err != nil {
				return err
			}
			o.timeoutGiven = cmd.Flags().Changed("session-timeout")
			cli.ProtectServerOutput(cmd)
			return o.run(cmd.Context(), args[0], args[1:], cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	o.cluster.Register(f)
	o.cluster.CompletePaths(cmd)
	cli.LoginFlag(f, &o.login)
	cli.DurationVar(f, &o.wait, "wait", 0,
		"exit with 75 if the lock is not acquired within this `DURATION`; unlimited if omitted")
	f.BoolVar(&o.noWait, "no-wait", false, "exit with 75 if the lock is held")
	cli.DurationVar(f, &o.sessionTimeout, "session-timeout", 10*time.Second,
		"`DURATION` for which the lock outlives a crashed holder, within the cluster's limits")
	f.BoolVar(&o.watchdog, "watchdog", false, "internal: run as the process that kills the command if \"strata lock\" dies")
	f.Lookup("watchdog").Hidden = true
	return cmd
}

// validate checks the path and the flags, and turns "--wait 0" into --no-wait.
func (o *options) validate(path string, waitGiven bool) error {
	switch {
	case !tiers.ValidPath(path) || path == "/":
		return fmt.Errorf("invalid lock path %q: %s", path, pathcheck.Advice(path, "/locks/nightly"))
	case waitGiven && o.noWait:
		return errors.New("--wait and --no-wait are mutually exclusive")
	case o.wait < 0:
		return fmt.Errorf("--wait %v: must not be negative", o.wait)
	case o.sessionTimeout <= 0:
		return fmt.Errorf("--session-timeout %v: must be positive", o.sessionTimeout)
	}
	o.noWait = o.noWait || waitGiven && o.wait == 0
	return nil
}

// run executes argv under the lock at path.
func (o *options) run(ctx context.Context, path string, argv []string, stderr io.Writer) error {
	fail := func(code cli.ExitCode, err error) error {
		cli.PrintError(stderr, err)
		return code
	}
	// Report a mistyped command before waiting for the lock.
	if _, err := exec.LookPath(argv[0]); err != nil {
		return fail(startFailure(err), err)
	}
	// Passing on Ctrl-C ends this process, so it must follow all other deferred calls.
	var ctrlC procgroup.CtrlC
	defer func() { ctrlC.PassOn() }()
	watchdog, err := procgroup.StartWatchdog("lock", "--watchdog")
	if err != nil {
		return err
	}
	defer watchdog.Close()
	node, err := o.connect(ctx, stderr)
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, procgroup.Signals()...)
	defer signal.Stop(signals)
	defer node.close(ctx, stderr)

	held, err := o.acquire(ctx, node, path, signals)
	switch {
	case errors.Is(err, lock.ErrHeld) || errors.Is(err, errWaitOver):
		return fail(exitBusy, err)
	case errors.Is(err, cli.ExitCode(procgroup.ExitStatus(os.Interrupt))):
		ctrlC = procgroup.ReceivedCtrlC()
		return err
	case err != nil:
		return err
	}
	// Report that the work has stopped, without waiting. Closing the session confirms the release.
	defer func() { _ = held.Release(held.Context()) }()
	command := exec.Command(argv[0], argv[1:]...)
	command.Env = append(os.Environ(), "STRATA_LOCK_PATH="+path,
		"STRATA_LOCK_TOKEN="+strconv.FormatInt(held.Token(), 10))
	s := &supervisor{held: held, watchdog: watchdog, signals: signals, notify: node.notices.Printf}
	switch status, err := s.run(command); {
	case errors.Is(err, lock.ErrLost):
		return fail(exitLost, err)
	case err != nil:
		return fail(startFailure(err), err)
	case status != 0:
		ctrlC = s.ctrlC
		return cli.ExitCode(status)
	}
	return nil
}

// startFailure returns the exit code for a command that could not be started.
func startFailure(err error) cli.ExitCode {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return exitNoCommand
	}
	return exitCannotRun
}

var errWaitOver = errors.New("the lock was not acquired within the --wait time")

// acquire waits for the lock as the flags specify. If a signal requests termination, the error is
// the corresponding cli.ExitCode.
func (o *options) acquire(
	ctx context.Context, node *connection, path string, signals <-chan os.Signal,
) (*lock.Held, error) {
	host, _ := os.Hostname() // the name is only displayed
	mutex := lock.New(node, path, lock.Identifier(fmt.Sprintf("%s pid %d", host, os.Getpid())))
	take, limit, expired := mutex.Acquire, o.wait, errWaitOver
	if o.noWait {
		// Limit --no-wait to the session timeout, because TryAcquire keeps retrying for as long as
		// the cluster has no quorum.
		take, limit, expired = mutex.TryAcquire, o.sessionTimeout, tiers.ErrUnavailable
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if limit > 0 {
		defer time.AfterFunc(limit, func() { cancel(expired) }).Stop()
	}
	var interrupted cli.ExitCode
	var listening sync.WaitGroup
	listening.Go(func() {
		for ctx.Err() == nil {
			select {
			case sig := <-signals:
				if interrupted = cli.ExitCode(procgroup.ExitStatus(sig)); interrupted != 0 {
					cancel(nil)
				}
			case <-ctx.Done():
			}
		}
	})
	listening.Go(func() { node.reportOutages(ctx, path) })
	end := cli.BeginWait(ctx, "the lock "+cli.Quote(path))
	held, err := take(ctx)
	end()
	cancel(nil)
	listening.Wait()
	if interrupted != 0 {
		return nil, interrupted
	}
	return held, err
}

// connection is a lock.Node whose sessions use the identity of --login.
type connection struct {
	agent    *agent.Agent
	notices  *log.Logger // writes to stderr
	sessions *session.Keeper
	timeout  time.Duration
	last     *session.Session // the latest result of Session
	// checkTimeout is true until the session timeout that the cluster granted has been compared
	// with --session-timeout, so that a difference is reported only once.
	checkTimeout bool
}

func (o *options) connect(ctx context.Context, stderr io.Writer) (*connection, error) {
	a, err := o.cluster.Connect(ctx)
	if err != nil {
		return nil, err
	}
	discard := slog.New(slog.DiscardHandler)
	tree, logins, err := cli.LogIn(a, o.login, discard)
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	table := sessioninfo.Label(a.Sessions(), sessioninfo.Describe("", append(logins, cli.LocalUser())))
	return &connection{agent: a, timeout: o.sessionTimeout, checkTimeout: o.timeoutGiven,
		notices:  log.New(stderr, "strata: ", 0),
		sessions: session.NewKeeper("strata lock", tree.Tier(), table, discard)}, nil
}

// Session implements lock.Node. It must not be called concurrently.
func (c *connection) Session(ctx context.Context) (*session.Session, error) {
	s, err := c.sessions.Shared(ctx, c.timeout)
	if err != nil {
		return nil, err
	}
	if c.checkTimeout && (s.Timeout()-c.timeout).Abs() >= time.Millisecond {
		c.notices.Printf("--session-timeout %v is outside the cluster's limits; using %v", c.timeout,
			s.Timeout())
	}
	c.last, c.checkTimeout = s, false
	return s, nil
}

// reportOutages prints a notice when the connection is lost or restored, until ctx is done.
func (c *connection) reportOutages(ctx context.Context, path string) {
	tick := time.NewTicker(outageInterval)
	defer tick.Stop()
	for connected := true; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		err := c.agent.ReadyErr()
		switch {
		case connected && err != nil:
			c.notices.Printf("lost the connection to the cluster while waiting for %s; reconnecting: %v", cli.Quote(path), err)
		case !connected && err == nil:
			c.notices.Printf("reconnected; still waiting for %s", cli.Quote(path))
		}
		connected = err == nil
	}
}

// close ends the session, which releases the lock or leaves its queue, and disconnects.
func (c *connection) close(ctx context.Context, stderr io.Writer) {
	defer c.agent.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if c.last != nil && c.last.Context().Err() == nil {
		if err := c.last.Close(ctx); err != nil {
			cli.PrintError(stderr, fmt.Errorf("release the lock: %w", err))
		}
	}
	c.sessions.Close(ctx, false)
}
