package migratecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/server"
)

const (
	// responderLifetime limits how long a rehearsal holds the member's ports. A ZooKeeper server
	// that is elected leader meanwhile needs the TCP port.
	responderLifetime = 15 * time.Second
	// probeTimeout limits the attempts to reach one address, and probeInterval separates them.
	probeTimeout  = 3 * time.Second
	probeInterval = 200 * time.Millisecond
)

// checkListeners starts the member's listeners with their certificates and user files. It
// substitutes a free port for each one that ZooKeeper holds.
func (h *host) checkListeners(ctx context.Context) error {
	c := h.member.MemberServerConfig()
	for _, addr := range []*string{&c.ZKListen, &c.ZKTLSListen, &c.AdminListen} {
		if *addr != "" && isInUse(tryBind(ctx, *addr)) &&
			(addr != &c.AdminListen || h.isAdminServer(ctx, *addr)) {
			host, _, _ := net.SplitHostPort(*addr)
			*addr = net.JoinHostPort(host, "0")
		}
	}
	s, err := server.Listen(c)
	if err != nil {
		return settings.WithFlagNames(err)
	}
	return s.Close()
}

// checkZooKeeperPorts verifies that ZooKeeper could bind the ports that the member does not hold.
func (h *host) checkZooKeeperPorts(ctx context.Context) error {
	_, own, _ := net.SplitHostPort(h.member.Bind)
	addrs := slices.DeleteFunc(h.zooKeeperAddrs()[len(h.clientAddrs()):], func(a string) bool {
		return strings.HasSuffix(a, ":"+own)
	})
	if err := checkFree(ctx, addrs); isInUse(err) {
		return fmt.Errorf("another process holds a port of ZooKeeper: %w: stop it", err)
	}
	return nil
}

// responder holds the member's peer ports during a rehearsal.
type responder struct {
	udp  net.PacketConn
	work sync.WaitGroup
}

func (h *host) stopResponder() {
	if r := h.responder; r != nil {
		h.responder = nil
		r.udp.Close()
		r.work.Wait()
	}
}

// startResponder binds --bind, and answers each packet that contains token with the server's name.
func (h *host) startResponder(ctx context.Context, token string) error {
	bind := h.member.Bind
	udp, err := new(net.ListenConfig).ListenPacket(ctx, "udp", bind)
	if err != nil {
		return fmt.Errorf("UDP: %w", h.explainBind(err))
	}
	// The kernel completes TCP handshakes, so the listener need not accept.
	tcp, err := netlisten.Listen(ctx, net.ListenConfig{}, bind)
	if isInUse(err) && h.mayHoldQuorumPort(ctx) {
		err = nil
	}
	if err = errors.Join(err, udp.SetDeadline(time.Now().Add(responderLifetime))); err != nil {
		return errors.Join(h.explainBind(err), udp.Close())
	}
	h.responder = &responder{udp: udp}
	h.responder.work.Go(func() {
		defer udp.Close()
		if tcp != nil {
			defer tcp.Close()
		}
		for packet := make([]byte, len(token)+1); ; {
			n, from, err := udp.ReadFrom(packet)
			if err != nil {
				return
			} else if string(packet[:n]) == token {
				_, _ = udp.WriteTo([]byte(h.name), from) // the peer retries
			}
		}
	})
	return nil
}

// explainBind adds the remedy to a failure to bind --bind. In an ensemble, the peers take the
// member's port from their zoo.cfg, so another --bind would be unreachable.
func (h *host) explainBind(err error) error {
	if len(h.zoo.Servers) == 0 || !isInUse(err) {
		return netlisten.Explain("--bind", h.member.Bind, err)
	}
	return fmt.Errorf("the member's address %s is in use: stop the process that listens on it, or change the first port of %s in the ZooKeeper configuration of every server, and restart ZooKeeper and \"strata migrate run\" on each",
		h.member.Bind, h.name)
}

// mayHoldQuorumPort reports whether the local ZooKeeper server can be the process that listens on
// --bind. Only a leader listens on its quorum port.
func (h *host) mayHoldQuorumPort(ctx context.Context) bool {
	_, port, _ := net.SplitHostPort(h.member.Bind)
	for _, p := range h.zoo.Self.Peers {
		if strings.HasSuffix(p.Addr(), ":"+port) {
			o, mode := h.observeZooKeeper(ctx)
			return mode == "leader" || mode == "" && o.State != cutover.NotRunning
		}
	}
	return false
}

// advertised returns the address that the member gossips, resolved on this host as the member does.
// It returns "" for a wildcard, for which the member selects an interface.
func (h *host) advertised() (string, error) {
	addr, err := net.ResolveTCPAddr("tcp", cmp.Or(h.member.NodeConfig(nil).Advertise, h.member.Bind))
	if err != nil {
		return "", fmt.Errorf("resolve the member's address: %w: set --advertise", err)
	} else if addr.IP == nil || addr.IP.IsUnspecified() {
		return "", nil
	}
	return addr.String(), nil
}

func (h *host) Listen(ctx context.Context, token string) (r cutover.Report) {
	h.stopResponder()
	own, err := h.advertised()
	if err == nil {
		err = h.startResponder(ctx, token)
	}
	if addProblem(&r, err) {
		return r
	}
	for _, m := range h.members {
		if m.Name == h.name {
			r.Addresses = append(r.Addresses, m.Address) // the address in the Raft configuration
		}
	}
	if own != "" && !slices.Contains(r.Addresses, own) {
		r.Addresses = append(r.Addresses, own)
	}
	return r
}

func (h *host) Probe(ctx context.Context, token string, addresses map[string][]string) (r cutover.Report) {
	names := slices.Sorted(maps.Keys(addresses))
	errs := make([]error, len(names))
	var probes sync.WaitGroup
	for i, name := range names {
		if name == h.name {
			continue
		}
		probes.Go(func() {
			for _, addr := range addresses[name] {
				if err := probe(ctx, addr, token, name); err != nil {
					errs[i] = fmt.Errorf("cannot reach the member of %s at %s: %w: allow TCP and UDP to that port, which must lead to --bind; if the name of %[1]s resolves to a loopback address on that host, correct its /etc/hosts, or give it a routable --bind and --advertise",
						name, addr, err)
					return
				}
			}
		})
	}
	probes.Wait()
	for _, err := range errs {
		addProblem(&r, err)
	}
	return r
}

// probe verifies that addr accepts TCP connections, and that the named server responds over UDP.
func probe(ctx context.Context, addr, token, name string) error {
	dialer := resolver.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	tcp, _ := conn.RemoteAddr().(*net.TCPAddr)
	conn.Close()
	// The socket is not connected, because a host with several addresses may respond from another.
	udp, err := new(net.ListenConfig).ListenPacket(ctx, "udp", ":0")
	if err != nil {
		return err
	}
	defer udp.Close()
	to, response := net.UDPAddrFromAddrPort(tcp.AddrPort()), make([]byte, 256)
	for range probeTimeout / probeInterval {
		if _, err := udp.WriteTo([]byte(token), to); err != nil {
			return err
		}
		if err := udp.SetReadDeadline(time.Now().Add(probeInterval)); err != nil {
			return err
		}
		if n, _, err := udp.ReadFrom(response); err == nil && string(response[:n]) == name {
			return nil
		} else if err == nil {
			return fmt.Errorf("%.40q responds instead", response[:n])
		}
	}
	return errors.New("no response over UDP")
}
