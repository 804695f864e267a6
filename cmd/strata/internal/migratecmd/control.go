package migratecmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// stopTimeout limits the wait for ZooKeeper's ports to become free. The wait ends earlier,
	// exitWait after --stop-command has succeeded, or failedExitWait after it has failed.
	stopTimeout    = time.Minute
	exitWait       = 30 * time.Second
	failedExitWait = 10 * time.Second
	// stopGrace is how long --stop-command may continue once the ports are free.
	stopGrace = 5 * time.Second
	// startWait limits how long a start waits for --start-command. Observe reports on it afterwards.
	startWait = 3 * time.Second
	// startTimeout is how long the processes of --start-command count as a starting server while the
	// client port is closed. ZooKeeper binds that port before it loads its data.
	startTimeout = 2 * time.Minute

	// startOutputFile is the file in ZooKeeper's dataDir that receives the stderr of
	// --start-command. ZooKeeper inherits it, so it cannot be a pipe to this process.
	startOutputFile = "strata-migrate-start.log"
)

// stopZooKeeper runs --stop-command, and succeeds if ZooKeeper's ports become free. The command's
// own result is then only logged, because the server may have been stopped already.
func (h *host) stopZooKeeper(ctx context.Context) error {
	cmd, output := pipedShell(context.WithoutCancel(ctx), "-c", h.stopCommand)
	c, err := startCommand("--stop-command", cmd, output)
	if err != nil {
		return err
	}
	h.stopping.Store(c)
	defer h.stopping.Store(nil)
	defer c.kill() // it must not stop a server that is started later
	if err := h.awaitExit(ctx, c); err != nil {
		return err
	}
	select {
	case <-c.done:
		if c.err != nil {
			h.log.Warn("ZooKeeper has stopped, although its command failed", "err", c.err)
		}
	case <-time.After(stopGrace):
		h.log.Warn("ZooKeeper has stopped; killing its command", "reason", c.describeDelay())
	case <-ctx.Done():
	}
	h.starting.Swap(nil).kill()
	return nil
}

// awaitExit waits until ZooKeeper's ports are free. c is the command that stops it.
func (h *host) awaitExit(ctx context.Context, c *command) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for {
		err := checkFree(ctx, h.zooKeeperAddrs())
		if err == nil {
			return nil
		} else if !isInUse(err) {
			return fmt.Errorf("cannot verify that ZooKeeper has stopped: %w", err)
		}
		expired := retry.Sleep(ctx, pollInterval) != nil
		switch running := c.isRunning(); {
		case running && expired:
			return fmt.Errorf("%s, and a port of ZooKeeper is still in use (%w): find out why the command hangs", c.describeDelay(), err)
		case running:
		case c.err != nil && (expired || time.Since(c.ended) >= failedExitWait):
			return fmt.Errorf("%w, and a port of ZooKeeper is still in use (%w): correct the command, and restart \"strata migrate run\"", c.err, err)
		case expired || time.Since(c.ended) >= exitWait:
			return fmt.Errorf("a port of ZooKeeper is still in use after --stop-command (%w): check that the command stops this server, and that no supervisor restarts it", err)
		}
	}
}

// startZooKeeper runs --start-command, unless ZooKeeper runs or is starting: it may never have
// stopped, or its supervisor may have restarted it. It fails only if the command does so quickly.
func (h *host) startZooKeeper(ctx context.Context) error {
	switch o := h.observeWithCommands(ctx); {
	case o.Detail == foreignServer:
		return fmt.Errorf("%s: stop it", o.Detail)
	case o.State != cutover.NotRunning:
		return nil
	}
	if err := checkFree(ctx, h.zooKeeperAddrs()); isInUse(err) {
		return fmt.Errorf("another process holds a port of ZooKeeper: %w: stop it", err)
	}
	h.starting.Swap(nil).kill() // it has not opened the client port within startTimeout
	c, err := h.runStartCommand(ctx)
	if err != nil {
		return err
	}
	h.starting.Store(c)
	select {
	case <-c.done:
		return c.err
	case <-time.After(startWait):
	case <-ctx.Done():
	}
	return nil
}

func (h *host) runStartCommand(ctx context.Context) (*command, error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "/bin/sh", "-c", h.startCommand)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	output := func() string { return "" }
	if f, err := createOutput(filepath.Join(h.zoo.DataDir, startOutputFile)); err != nil {
		h.log.Warn("cannot capture the stderr of --start-command", "err", err)
	} else {
		cmd.Stderr = f
		output = func() string {
			defer f.Close()
			return readTail(f)
		}
	}
	c, err := startCommand("--start-command", cmd, output)
	if err != nil {
		output() // closes the file
	}
	return c, err
}

// observeWithCommands probes ZooKeeper and, unless it serves, adds the state of the operator's
// commands.
func (h *host) observeWithCommands(ctx context.Context) cutover.Observation {
	o, _ := h.observeZooKeeper(ctx)
	start := h.starting.Load()
	if stop := h.stopping.Load(); stop.isRunning() {
		o.Command = stop.describeDelay()
	} else if !o.Serves() && start.isRunning() {
		o.Command = start.describeDelay()
	}
	if o.Detail == foreignServer || o.Serves() {
		return o
	}
	if o.State == cutover.NotRunning && start != nil {
		if !start.isRunning() && start.err != nil {
			o.StartError = start.err.Error()
		} else if time.Since(start.started) < startTimeout && groupExists(start.process) {
			o.State, o.Detail = cutover.NotServing, "ZooKeeper is starting, and "+o.Detail
		}
	}
	if o.Command != "" {
		o.Detail += ", and " + o.Command
	}
	return o
}
