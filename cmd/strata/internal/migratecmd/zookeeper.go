package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/netlisten"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// pollInterval is how often the host checks whether ZooKeeper has stopped, or logged more.
	pollInterval = 10 * time.Millisecond
	// stopAttempts limits how often the stop command is repeated if ZooKeeper is restarted during a
	// cutover. stopWait is how long each attempt waits for ZooKeeper's ports to become free.
	stopAttempts = 3
	stopWait     = 3 * time.Second
	// observeTimeout limits one probe of ZooKeeper.
	observeTimeout = 2 * time.Second
)

// clientAddrs returns the addresses at which both systems serve clients, with plaintext first.
func (h *host) clientAddrs() []string {
	c := h.member.MemberServerConfig()
	return slices.DeleteFunc([]string{c.ZKListen, c.ZKTLSListen}, func(a string) bool { return a == "" })
}

// zooKeeperAddrs returns the client, quorum and election addresses of the local ZooKeeper server.
func (h *host) zooKeeperAddrs() []string {
	addrs := h.clientAddrs()
	for _, p := range h.zoo.Self.Peers {
		addrs = append(addrs, p.Addr(), net.JoinHostPort(p.Host, p.Election))
	}
	return addrs
}

func tryBind(addr string) error {
	l, err := netlisten.Listen(context.Background(), net.ListenConfig{}, addr)
	if err != nil {
		return err
	}
	return l.Close()
}

func isInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }

// checkFree binds each address, which proves that no process listens there. Only an error for which
// isInUse is true shows that one does.
func checkFree(addrs []string) error {
	for _, addr := range addrs {
		err := tryBind(addr)
		if err != nil && !isInUse(err) {
			// The host is not local, as behind NAT, so a server can only have bound the wildcard.
			_, port, _ := net.SplitHostPort(addr)
			err = tryBind(":" + port)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lastLine passes output on to stderr, and retains its last line.
type lastLine struct{ text string }

func (l *lastLine) Write(b []byte) (int, error) {
	if line := bytes.TrimSpace(b); len(line) > 0 {
		l.text = string(line[bytes.LastIndexByte(line, '\n')+1:])
	}
	return os.Stderr.Write(b)
}

// runShell runs the shell with the given arguments, and includes its last output in an error. It is
// unsuitable for a command that starts a server, which would lose its stdout.
func runShell(ctx context.Context, flag string, args ...string) error {
	cmd, out := exec.CommandContext(ctx, "/bin/sh", args...), new(lastLine)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, 100*time.Millisecond
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
	case out.text == "":
		return fmt.Errorf("%s failed: %w", flag, err)
	default:
		return fmt.Errorf("%s failed: %w: %.300q", flag, err, out.text)
	}
}

// stopZooKeeper runs --stop-command and waits until ZooKeeper's ports are free. If they become
// free, a failure of the command is only logged, because the server may have been stopped already.
func (h *host) stopZooKeeper(ctx context.Context) error {
	failed := runShell(ctx, "--stop-command", "-c", h.stopCommand)
	if failed != nil {
		h.log.Warn("the command that stops ZooKeeper failed", "err", failed)
	}
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	for {
		err := checkFree(h.zooKeeperAddrs())
		switch {
		case err == nil:
			return nil
		case !isInUse(err):
			return fmt.Errorf("cannot verify that ZooKeeper has stopped: %w", err)
		case retry.Sleep(ctx, pollInterval) == nil:
		case failed != nil:
			return fmt.Errorf("%w, and a port of ZooKeeper is still in use (%w): correct the command, and restart \"strata migrate run\"", failed, err)
		default:
			return fmt.Errorf("a port of ZooKeeper is still in use after --stop-command (%w): check that the command stops this server, and that no supervisor restarts it", err)
		}
	}
}

// startZooKeeper runs --start-command, unless ZooKeeper was never stopped or its supervisor has
// restarted it. ZooKeeper binds its client port first, and responds only after loading its data.
func (h *host) startZooKeeper(ctx context.Context) error {
	switch o, _ := h.observeZooKeeper(ctx); {
	case o.Detail == foreignServer:
		return fmt.Errorf("%s: stop it", o.Detail)
	case o.State != cutover.NotRunning:
		return nil
	}
	if err := checkFree(h.zooKeeperAddrs()); isInUse(err) {
		return fmt.Errorf("another process holds a port of ZooKeeper: %w: stop it", err)
	}
	// The output is not piped, because the server inherits it.
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", h.startCommand)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("--start-command: %w", err)
	}
	return nil
}

const foreignServer = "a server other than ZooKeeper responds on the client port"

// observeZooKeeper probes the local ZooKeeper server with the four-letter command "srvr", and also
// returns the server's mode, such as "leader", if it serves.
func (h *host) observeZooKeeper(ctx context.Context) (_ cutover.Observation, mode string) {
	observed := func(s cutover.State, detail string) (cutover.Observation, string) {
		return cutover.Observation{State: s, Detail: detail}, ""
	}
	addrs := h.clientAddrs()
	if len(addrs) == 0 {
		return observed(cutover.NotRunning, "zoo.cfg has no client port: set --zk-listen")
	}
	// Ignore the end of ctx, so that the result describes the server even after a wait has expired.
	dialer := net.Dialer{Deadline: time.Now().Add(observeTimeout)}
	conn, err := dialer.DialContext(context.WithoutCancel(ctx), "tcp", addrs[0])
	if errors.Is(err, syscall.ECONNREFUSED) {
		return observed(cutover.NotRunning, "no process listens on "+addrs[0])
	} else if err != nil {
		return observed(cutover.NotServing, err.Error())
	}
	defer conn.Close()
	if h.member.MemberServerConfig().ZKListen == "" {
		return observed(cutover.Listening, "the only client port requires TLS, so srvr cannot be used")
	}
	var response []byte
	if err = conn.SetDeadline(dialer.Deadline); err == nil {
		if _, err = io.WriteString(conn, "srvr"); err == nil {
			response, err = io.ReadAll(io.LimitReader(conn, 4096))
		}
	}
	first, rest, _ := strings.Cut(strings.ToLower(string(response)), "\n")
	_, mode, _ = strings.Cut(rest, "mode: ")
	mode, _, _ = strings.Cut(mode, "\n")
	switch {
	case first == "":
		return observed(cutover.NotServing, fmt.Sprintf("no response to srvr: %v", cmp.Or(err, io.EOF)))
	case strings.Contains(first, "whitelist"):
		return observed(cutover.Listening, "the four-letter command srvr is disabled")
	case !strings.Contains(first, "zookeeper"), strings.Contains(first, "strata"):
		return observed(cutover.NotRunning, foreignServer)
	case mode == "", mode == "read-only":
		return observed(cutover.NotServing, "ZooKeeper is starting, or has no quorum")
	}
	return cutover.Observation{State: cutover.Serving}, mode
}

// isAdminServer reports whether the AdminServer of the local ZooKeeper server listens on addr, so
// that stopping ZooKeeper frees the address.
func (h *host) isAdminServer(ctx context.Context, addr string) bool {
	// The request carries nothing, and the response only identifies a local process.
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, 5*observeTimeout)
	defer cancel()
	path := cmp.Or(h.zoo.Keys["admin.commandURL"], "/commands") + "/conf"
	for _, scheme := range []string{"http://", "https://"} {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+addr+path, nil)
		if err != nil {
			return false
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			continue
		}
		var conf struct {
			Command string `json:"command"`
			Port    int    `json:"client_port"` // absent while the server has no quorum
		}
		err = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&conf)
		if response.Body.Close(); err == nil && conf.Command == "configuration" {
			return conf.Port <= 0 || slices.ContainsFunc(h.clientAddrs(), func(a string) bool {
				return strings.HasSuffix(a, ":"+strconv.Itoa(conf.Port))
			})
		}
	}
	return false
}
