package migratecmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

const (
	// pollInterval is how often the host checks whether ZooKeeper has stopped, or logged more.
	pollInterval = 10 * time.Millisecond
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

func tryBind(ctx context.Context, addr string) error {
	l, err := netlisten.Listen(context.WithoutCancel(ctx), net.ListenConfig{}, addr)
	if err != nil {
		return err
	}
	return l.Close()
}

func isInUse(err error) bool { return errno.Is(err, syscall.EADDRINUSE) }

// checkFree binds each address, which proves that no process listens there. Only an error for which
// isInUse is true shows that one does.
func checkFree(ctx context.Context, addrs []string) error {
	for _, addr := range addrs {
		err := tryBind(ctx, addr)
		if err != nil && !isInUse(err) {
			// The host is not local, as behind NAT, so a server can only have bound the wildcard.
			_, port, _ := net.SplitHostPort(addr)
			err = tryBind(ctx, ":"+port)
		}
		if err != nil {
			return err
		}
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
	dialer := resolver.Dialer{Timeout: observeTimeout}
	conn, err := dialer.DialContext(context.WithoutCancel(ctx), "tcp", addrs[0])
	if errno.Is(err, syscall.ECONNREFUSED) {
		return observed(cutover.NotRunning, "no process listens on "+addrs[0])
	} else if err != nil {
		return observed(cutover.NotServing, err.Error())
	}
	defer conn.Close()
	if h.member.MemberServerConfig().ZKListen == "" {
		return observed(cutover.Listening, "the only client port requires TLS, so srvr cannot be used")
	}
	var response []byte
	if err = conn.SetDeadline(time.Now().Add(observeTimeout)); err == nil {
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
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext:     new(resolver.Dialer).DialContext,
	}
	defer transport.CloseIdleConnections()
	ctx, cancel := resolver.WithTimeout(ctx, 5*observeTimeout)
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
		response.Body.Close()
		if err == nil && conf.Command == "configuration" {
			return conf.Port <= 0 || slices.ContainsFunc(h.clientAddrs(), func(a string) bool {
				return strings.HasSuffix(a, ":"+strconv.Itoa(conf.Port))
			})
		}
	}
	return false
}
