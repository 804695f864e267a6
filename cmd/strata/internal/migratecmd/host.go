package migratecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/daemon"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/netlisten"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/routespec"
	"github.com/strata-coord/strata/internal/zkdata"
)

const (
	// pollInterval is how often the host checks whether a server has stopped or started.
	pollInterval = 10 * time.Millisecond
	// stopAttempts limits how often the stop command is repeated if ZooKeeper is restarted during a
	// cutover. stopWait is how long each attempt waits for ZooKeeper's ports to become free.
	stopAttempts = 3
	stopWait     = 3 * time.Second
)

// host implements cutover.Host. It controls ZooKeeper through the operator's commands, and runs the
// Strata member in this process.
type host struct {
	*site
	member                    *settings.Member
	routes                    []routespec.Route
	stopCommand, startCommand string
	log                       *slog.Logger
	hasSASL                   bool // the flags supply SASL credentials

	node       atomic.Pointer[coord.Node] // nil unless the member runs
	stopMember func() error
	// preload is ZooKeeper's data, loaded ahead of a cutover to shorten the downtime. frozen caches
	// the last data of a system that was stopped for a cutover or rollback. Either may be nil.
	preload *preload
	frozen  atomic.Pointer[frozen]
}

func (h *host) zooDirs() (data, logs cutover.Dir) {
	return cutover.Dir(filepath.Join(h.zoo.DataDir, zkdata.Subdir)),
		cutover.Dir(filepath.Join(h.zoo.LogDir, zkdata.Subdir))
}

// dirs returns the data directories of s, which is ZooKeeper or Strata. The first holds the
// snapshots.
func (h *host) dirs(s cutover.System) []cutover.Dir {
	if s == cutover.Strata {
		return []cutover.Dir{cutover.Dir(filepath.Clean(h.member.DataDir))}
	}
	data, logs := h.zooDirs()
	return slices.Compact([]cutover.Dir{data, logs})
}

// checkStopped binds the server's ports, which proves that no server process is using them.
func (h *host) checkStopped() error {
	c := h.member.MemberServerConfig()
	addrs := []string{c.ZKListen, c.ZKTLSListen}
	for _, p := range h.zoo.Self.Peers {
		addrs = append(addrs, p.Addr(), net.JoinHostPort(p.Host, p.Election))
	}
	for _, addr := range addrs {
		if addr == "" {
			continue
		}
		l, err := netlisten.Listen(context.Background(), net.ListenConfig{}, addr)
		if err == nil {
			err = l.Close()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runCommand runs one of the operator's commands. The output is not piped, because a server that
// the command starts would keep the pipe open.
func runCommand(ctx context.Context, flag, command string) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	return nil
}

// stopZooKeeper runs --stop-command and waits until ZooKeeper's ports are free. If they become
// free, a failure of the command is ignored, because the server may have been stopped already.
func (h *host) stopZooKeeper(ctx context.Context) error {
	failed := runCommand(ctx, "--stop-command", h.stopCommand)
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	for {
		busy := h.checkStopped()
		if busy == nil {
			return nil
		}
		if retry.Sleep(ctx, pollInterval) != nil {
			if failed != nil {
				busy = fmt.Errorf("%w (%w)", busy, failed)
			}
			return fmt.Errorf("ZooKeeper is still running: %w: check that --stop-command stops "+
				"this server, and that no supervisor restarts it", busy)
		}
	}
}

func (h *host) stopStrata() error {
	if h.node.Swap(nil) == nil {
		return nil
	}
	return h.stopMember()
}

func (h *host) Fence(ctx context.Context, current *cutover.Plan) error {
	dirs := h.dirs(current.System)
	if current.System == cutover.Strata {
		if err := h.stopStrata(); err != nil {
			h.log.Warn("the member did not stop cleanly", "err", err)
		}
		if !dirs[0].Fenced() {
			if err := h.checkStopped(); err != nil {
				return fmt.Errorf("another process may be using this server's ports: %w", err)
			}
		}
		return dirs[0].Fence(current.ID)
	}
	if !dirs[0].Fenced() {
		if err := h.stopZooKeeper(ctx); err != nil {
			return err
		}
	}
	for _, d := range dirs {
		if err := d.Fence(current.ID); err != nil {
			return err
		}
	}
	// A process supervisor may have restarted ZooKeeper before its data directories were fenced
	// (made inaccessible), so check again that it is stopped.
	err := h.checkStopped()
	for attempt := 0; err != nil && attempt < stopAttempts; attempt++ {
		err = h.stopZooKeeper(ctx)
	}
	return err
}

func (h *host) Start(ctx context.Context, current *cutover.Plan) error {
	h.preload = nil
	h.frozen.Store(nil)
	// Put the snapshot directory back last: ZooKeeper cannot start without it, and therefore never
	// starts with only some of its directories.
	for _, d := range slices.Backward(h.dirs(current.System)) {
		if err := d.Unfence(current.ID); err != nil {
			return err
		}
	}
	switch {
	case current.System == cutover.ZooKeeper && h.checkStopped() != nil, h.node.Load() != nil:
		return nil // it was never stopped, or its supervisor has restarted it
	case current.System == cutover.ZooKeeper:
		return runCommand(ctx, "--start-command", h.startCommand)
	}
	node, stop, err := daemon.StartMember(ctx, h.member, h.routes, h.log)
	if err == nil {
		h.stopMember = stop
		h.node.Store(node)
	}
	return err
}

func (h *host) Ready(ctx context.Context, current *cutover.Plan) error {
	for {
		err := errors.New("the member is not running")
		if current.System == cutover.ZooKeeper {
			err = h.zooKeeperServes(ctx)
		} else if node := h.node.Load(); node != nil {
			err = node.ReadyErr()
		}
		if err == nil || retry.Sleep(ctx, 5*pollInterval) != nil {
			return err
		}
	}
}

// zooKeeperServes returns nil if the local ZooKeeper server is serving requests, according to the
// four-letter command "srvr". If that command is disabled, or the server has only a TLS port, it
// can check only that the port is open.
func (h *host) zooKeeperServes(ctx context.Context) error {
	addr := h.member.MemberServerConfig().ZKListen
	if addr == "" {
		if h.checkStopped() == nil {
			return errors.New("ZooKeeper is not running")
		}
		return nil
	}
	// Dial with a separate timeout, so that the error describes the ZooKeeper server's state even
	// if ctx has expired.
	dialer := net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(context.WithoutCancel(ctx), "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Second)); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(conn, 4096))
	if bytes.Contains(text, []byte("Mode: ")) && !bytes.Contains(text, []byte("Mode: read-only")) ||
		bytes.Contains(text, []byte("whitelist")) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("ZooKeeper is not serving requests: %w", err)
	}
	return errors.New("ZooKeeper is not serving requests")
}
