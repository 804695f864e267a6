//go:build integration || long

package migratecmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// standaloneHost returns the host of a standalone ZooKeeper server that is not running.
func standaloneHost(t *testing.T, args ...string) *host {
	addr, err := ports.Free()
	check(t, err)
	dir := t.TempDir()
	h := &host{
		site: &site{config: filepath.Join(dir, "zoo.cfg")}, member: new(settings.Member),
		log: slog.New(slog.DiscardHandler), stopCommand: "true",
	}
	check(t, os.WriteFile(h.config, []byte("dataDir="+dir), 0o600))
	flags := pflag.NewFlagSet("run", pflag.ContinueOnError)
	h.member.Register(flags)
	check(t, flags.Parse(append(args, "--config", h.config, "--zk-listen", addr)))
	_, err = h.member.Read(flags)
	check(t, err)
	h.zoo, err = settings.ReadZooKeeper(h.config)
	check(t, err)
	return h
}

// parallelHost is standaloneHost for a parallel test. It selects the port first, because a child
// that another test forks would briefly inherit the listener that probes the port.
func parallelHost(t *testing.T) *host {
	h := standaloneHost(t)
	t.Parallel()
	return h
}

// serveSrvr responds on the client port of h like a serving ZooKeeper, until stop is called.
func serveSrvr(t *testing.T, h *host) (stop func()) {
	l, err := net.Listen("tcp", h.clientAddrs()[0])
	check(t, err)
	var server sync.WaitGroup
	server.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			io.ReadFull(conn, make([]byte, 4))
			io.WriteString(conn, "Zookeeper version: 3.8.0\nMode: standalone\n")
			conn.Close()
		}
	})
	stop = func() { l.Close(); server.Wait() }
	t.Cleanup(stop)
	return stop
}

// hangingCommand returns a command that never returns, and a probe of its process.
func hangingCommand(t *testing.T) (line string, isRunning func() bool) {
	file := filepath.Join(t.TempDir(), "pid")
	return "echo $$ >" + file + "; exec sleep 60", func() bool {
		var pid int
		polltest.UntilNoError(t, "the command has started", pollInterval, time.Minute, func() (err error) {
			b, _ := os.ReadFile(file)
			pid, err = strconv.Atoi(strings.TrimSpace(string(b)))
			return err
		})
		return syscall.Kill(pid, 0) == nil
	}
}

func withTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestStopWaitsUntilZooKeeperHasExited(t *testing.T) {
	h := parallelHost(t)
	defer time.AfterFunc(4*time.Second, serveSrvr(t, h)).Stop()
	check(t, h.stopZooKeeper(t.Context()))
}

func TestHangingStopCommandSucceedsOnceZooKeeperHasExited(t *testing.T) {
	h := parallelHost(t)
	ctx := withTimeout(t, 20*time.Second)
	line, isRunning := hangingCommand(t)
	h.stopCommand = line
	var stopping sync.WaitGroup
	stopping.Go(func() {
		if err := h.stopZooKeeper(ctx); err != nil || ctx.Err() != nil {
			t.Errorf("stop = %v with context error %v, want neither", err, ctx.Err())
		}
	})
	isRunning()
	polltest.Until(t, "the host has recorded the command", pollInterval, time.Minute, func() bool {
		return h.stopping.Load() != nil
	})
	status := &cutover.Response{
		Record: cutover.Record{Promised: 1}, Observed: new(h.Observe(ctx, cutover.ZooKeeper)),
	}
	if _, failures := describeState(status); !strings.Contains(fmt.Sprint(failures), "--stop-command") {
		t.Errorf("status failures = %q, want the hanging command", failures)
	}
	if stopping.Wait(); isRunning() {
		t.Error("the stop command still runs, and could stop the next server")
	}
}

func TestTimeoutErrorNamesHangingStopCommand(t *testing.T) {
	h := parallelHost(t)
	h.stopCommand, _ = hangingCommand(t)
	serveSrvr(t, h)
	wantError(t, h.stopZooKeeper(withTimeout(t, time.Second)), "--stop-command has not returned")
}

func TestHangingStartCommandRunsUntilZooKeeperIsStopped(t *testing.T) {
	h := parallelHost(t)
	line, isRunning := hangingCommand(t)
	h.startCommand = line
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	err := h.startZooKeeper(ctx)
	cancel()
	check(t, err)
	o := h.Observe(t.Context(), cutover.ZooKeeper)
	if o.State != cutover.NotServing ||
		!strings.Contains(o.Detail, "--start-command has not returned") {
		t.Errorf("observed %+v, want a starting server and the hanging command", o)
	}
	stop := serveSrvr(t, h)
	if o = h.Observe(t.Context(), cutover.ZooKeeper); !o.Serves() || !isRunning() {
		t.Errorf("observed %+v with running=%v, want a server in the foreground", o, isRunning())
	}
	stop()
	if check(t, h.stopZooKeeper(t.Context())); isRunning() {
		t.Error("the start command still runs after the stop")
	}
}

func TestSlowBackgroundServerCountsAsStarting(t *testing.T) {
	h := parallelHost(t)
	h.startCommand = "while [ -d " + h.zoo.DataDir + " ]; do sleep 1; done >/dev/null 2>&1 &"
	check(t, h.startZooKeeper(t.Context()))
	if o := h.Observe(t.Context(), cutover.ZooKeeper); o.State != cutover.NotServing {
		t.Errorf("observed %+v, want a starting server", o)
	}
}

func TestFailedStartIncludesStderr(t *testing.T) {
	h := parallelHost(t)
	h.startCommand = "echo unit is masked >&2; exit 1"
	err := h.startZooKeeper(t.Context())
	for err == nil { // the shell took longer than the start waits
		err = h.startZooKeeper(t.Context())
	}
	wantError(t, err, "unit is masked")
}

func TestPeerPortInUseErrorNamesSettingToChange(t *testing.T) {
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	check(t, err)
	defer udp.Close()
	h := standaloneHost(t, "--bind", udp.LocalAddr().String())
	wantError(t, h.startResponder(t.Context(), "token"), "another with --bind")
	h.name, h.zoo.Servers = "server.2", append(h.zoo.Servers, h.zoo.Self)
	wantError(t, h.startResponder(t.Context(), "token"), "change the first port of server.2")
}

func TestAmbiguousDigestSizeListsEveryAlgorithm(t *testing.T) {
	for _, algorithm := range []string{"SHA-1", "SHA-256"} { // a problem, and a warning
		var r cutover.Report
		h := standaloneHost(t, "--digest-algorithm", algorithm)
		h.checkSchemes(&r, []zkdata.Scheme{{Name: "digest", HashSize: 32}})
		for _, want := range []string{"SHA-256", "SHA-512/256", "SHA3-256", "-Dzookeeper.Digest"} {
			if got := fmt.Sprint(r.Problems, r.Warnings); !strings.Contains(got, want) {
				t.Errorf("with %s, the report is %s, want %q in it", algorithm, got, want)
			}
		}
	}
}

func TestMemberSettingsParseAcceptFlag(t *testing.T) { standaloneHost(t, "--accept", "mystery") }
