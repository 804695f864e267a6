//go:build linux

// Package netns builds isolated test networks. Each host is a Linux network namespace attached to
// a private bridge, with no route to the machine or beyond. It requires root and iproute2; Block
// also requires nftables.
package netns

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// Network is a set of hosts on one bridge. Add all hosts before using it concurrently.
type Network struct {
	bridge string // namespace of the bridge, and prefix of the hosts' namespaces
	hosts  []*Host

	mu      sync.Mutex
	blocked map[Link]int // reference counts
}

// Host is a network namespace with one IPv4 address.
type Host struct {
	network   *Network
	namespace string
	port      string // its interface on the bridge
	addr      string // guarded by network.mu
}

// Link is one direction of the path between two hosts, regardless of their current addresses.
type Link struct{ From, To *Host }

// New creates a network without hosts.
func New() (*Network, error) {
	n := &Network{
		bridge:  fmt.Sprintf("strata-%d-%s", os.Getpid(), rand.Text()[:6]),
		blocked: make(map[Link]int),
	}
	if err := ip("", "netns", "add", n.bridge); err != nil {
		return nil, fmt.Errorf("create network namespace (requires root): %w", err)
	}
	if err := configure(n.bridge, "link add name bridge up type bridge"); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// Close deletes the namespaces. The caller must stop the processes in them first.
func (n *Network) Close() error {
	var err error
	for _, h := range n.hosts {
		err = errors.Join(err, ip("", "netns", "del", h.namespace), os.RemoveAll(h.configDir()))
	}
	return errors.Join(err, ip("", "netns", "del", n.bridge))
}

// AddHost attaches a new host. A network holds at most 254.
func (n *Network) AddHost() (*Host, error) {
	number := len(n.hosts) + 1
	h := &Host{
		network:   n,
		namespace: fmt.Sprint(n.bridge, "-", number),
		port:      fmt.Sprint("port", number),
		addr:      fmt.Sprint("10.212.0.", number),
	}
	if err := ip("", "netns", "add", h.namespace); err != nil {
		return nil, err
	}
	n.hosts = append(n.hosts, h)
	return h, errors.Join(
		configure(h.namespace, "link add eth type veth peer name "+h.port+" netns "+n.bridge,
			"addr add "+h.addr+"/24 dev eth", "link set eth up", "link set lo up"),
		configure(n.bridge, "link set "+h.port+" master bridge up"))
}

// Block silently drops IP packets on the links until a matching Unblock. Calls nest.
func (n *Network) Block(links []Link) error { return n.updateFilter(links, 1) }

// Unblock reverts one call of Block.
func (n *Network) Unblock(links []Link) error { return n.updateFilter(links, -1) }

func (n *Network) updateFilter(links []Link, delta int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, link := range links {
		n.blocked[link] += delta
	}
	var rules strings.Builder
	rules.WriteString("add table bridge faults\nflush table bridge faults\n" +
		"add chain bridge faults links { type filter hook forward priority 0; }\n")
	for link, count := range n.blocked {
		if count > 0 {
			fmt.Fprintf(&rules,
				"add rule bridge faults links iifname %s oifname %s ether type ip drop\n",
				link.From.port, link.To.port)
		}
	}
	return ip(rules.String(), "netns", "exec", n.bridge, "nft", "-f", "-")
}

// SwapAddrs exchanges the addresses of two hosts and flushes every ARP cache.
func (n *Network) SwapAddrs(a, b *Host) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	a.addr, b.addr = b.addr, a.addr
	var err error
	for _, h := range []*Host{a, b} {
		err = errors.Join(err,
			configure(h.namespace, "addr flush dev eth", "addr add "+h.addr+"/24 dev eth"))
	}
	for _, h := range n.hosts {
		err = errors.Join(err, configure(h.namespace, "neigh flush dev eth"))
	}
	return err
}

// Addr returns the host's current IP address.
func (h *Host) Addr() string {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	return h.addr
}

// Namespace returns the name of the host's namespace, for "ip netns exec".
func (h *Host) Namespace() string { return h.namespace }

// Configure runs ip(8) commands on the host.
func (h *Host) Configure(commands ...string) error { return configure(h.namespace, commands...) }

// SetCarrier connects the host to the bridge or disconnects it.
func (h *Host) SetCarrier(up bool) error {
	state := "down"
	if up {
		state = "up"
	}
	return configure(h.network.bridge, "link set "+h.port+" "+state)
}

// Throttle limits traffic to the host to a tc(8) rate such as "2mbit". An empty rate removes the
// limit.
func (h *Host) Throttle(rate string) error {
	qdisc := "pfifo"
	if rate != "" {
		qdisc = "tbf burst 32k latency 50ms rate " + rate
	}
	return ip("qdisc replace dev "+h.port+" root "+qdisc+"\n",
		"netns", "exec", h.network.bridge, "tc", "-batch", "-")
}

// configDir holds the files that "ip netns exec" mounts over those in /etc.
func (h *Host) configDir() string { return filepath.Join("/etc/netns", h.namespace) }

// SetResolver sets the DNS server for commands that are started on the host afterwards.
func (h *Host) SetResolver(server *Host) error {
	if err := os.MkdirAll(h.configDir(), 0o755); err != nil {
		return err
	}
	text := "nameserver " + server.Addr() + "\noptions timeout:1 attempts:1\n"
	return os.WriteFile(filepath.Join(h.configDir(), "resolv.conf"), []byte(text), 0o644)
}

// Command returns a command that runs on the host. It inherits only PATH, so the caller's proxy and
// Strata settings do not apply, and it is killed if the calling process dies.
func (h *Host) Command(ctx context.Context, argv ...string) *exec.Cmd {
	argv = process.InNamespace(h.namespace, argv...)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	// Linux can schedule a session as one group, in which a busy host would starve the others.
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGKILL}
	return cmd
}

// Dial opens a TCP connection from the host to a numeric address.
func (h *Host) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	err = h.enter(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}

// ListenUDP opens a UDP socket on the host.
func (h *Host) ListenUDP(port string) (conn net.PacketConn, err error) {
	err = h.enter(func() error {
		conn, err = net.ListenPacket("udp4", net.JoinHostPort(h.Addr(), port))
		return err
	})
	return conn, err
}

// enter runs f with the current thread in the host's namespace. The thread is restored rather than
// discarded, because its exit would trigger Pdeathsig in the commands that it started.
func (h *Host) enter(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	original, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer original.Close()
	target, err := os.Open(filepath.Join("/var/run/netns", h.namespace))
	if err != nil {
		return err
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter namespace %s: %w", h.namespace, err)
	}
	result := f()
	if err := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.LockOSThread() // Keep other goroutines off this thread.
		return fmt.Errorf("leave namespace %s: %w", h.namespace, err)
	}
	return result
}

func configure(namespace string, commands ...string) error {
	return ip(strings.Join(commands, "\n")+"\n", "-n", namespace, "-batch", "-")
}

func ip(stdin string, args ...string) error {
	cmd := exec.Command("ip", args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s with input %q: %w: %s", strings.Join(args, " "), stdin, err, out)
	}
	return nil
}
