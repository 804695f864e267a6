// Package degrade delays and drops the packets of unmodified processes, and delays their fsyncs. It
// requires root, iproute2, /dev/net/tun and Linux 5.19.
package degrade

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/testkit/netns"
)

const (
	ipv4HeaderSize = 20
	queueLength    = 4096 // packets in flight on one link; further packets are dropped
)

// Link describes one direction of the path between two hosts. The zero value is a healthy link.
type Link struct {
	Delay    time.Duration
	Loss     float64 // the probability that a packet is dropped
	MTU      int     // if positive, larger packets are dropped without an ICMP error
	BlockUDP bool
}

func (l Link) drops(ipv4 []byte, random *rand.Rand) bool {
	const protocolOffset = 9
	return l.MTU > 0 && len(ipv4) > l.MTU ||
		l.BlockUDP && ipv4[protocolOffset] == unix.IPPROTO_UDP ||
		random.Float64() < l.Loss
}

// Network routes IPv4 packets between isolated hosts. One goroutine per host reads the packets that
// the host sends, and one per link delivers them in order, each when its delay has passed.
type Network struct {
	Hosts []*netns.Host

	namespaces *netns.Network
	devices    []*os.File
	workers    sync.WaitGroup

	mu    sync.Mutex
	links map[[2]int]Link // by the indexes of the source and the destination
}

type packet struct {
	data []byte
	due  time.Time
}

// NewNetwork creates the given number of hosts, with healthy links.
func NewNetwork(hosts int) (*Network, error) {
	namespaces, err := netns.New()
	if err != nil {
		return nil, err
	}
	n := &Network{namespaces: namespaces, links: make(map[[2]int]Link)}
	for range hosts {
		host, err := namespaces.AddHost()
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		device, err := host.OpenTunnel()
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.Hosts, n.devices = append(n.Hosts, host), append(n.devices, device)
	}
	for from := range hosts {
		n.workers.Go(func() { n.route(from) })
	}
	return n, nil
}

// Set changes the link from one host to another.
func (n *Network) Set(from, to int, link Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[[2]int{from, to}] = link
}

// Heal makes all links healthy.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
}

// Close deletes the hosts. The caller must stop their processes first.
func (n *Network) Close() error {
	for _, device := range n.devices {
		device.Close()
	}
	n.workers.Wait()
	return n.namespaces.Close()
}

// route forwards the packets of one host until its device is closed.
func (n *Network) route(from int) {
	indexes := make(map[netip.Addr]int)
	queues := make([]chan packet, len(n.Hosts))
	for to, host := range n.Hosts {
		indexes[netip.MustParseAddr(host.Addr())] = to
		queues[to] = make(chan packet, queueLength)
		defer close(queues[to])
		n.workers.Go(func() { deliver(queues[to], n.devices[to]) })
	}
	random := rand.New(rand.NewPCG(1, uint64(from)))
	buffer := make([]byte, 2048)
	for {
		size, err := n.devices[from].Read(buffer)
		if err != nil {
			return
		}
		data := buffer[:size]
		if size < ipv4HeaderSize || data[0]>>4 != 4 {
			continue
		}
		destination := netip.AddrFrom4([4]byte(data[16:20]))
		to, known := indexes[destination]
		n.mu.Lock()
		link := n.links[[2]int{from, to}]
		n.mu.Unlock()
		if !known || link.drops(data, random) {
			continue
		}
		select {
		case queues[to] <- packet{bytes.Clone(data), time.Now().Add(link.Delay)}:
		default:
		}
	}
}

func deliver(queue <-chan packet, device *os.File) {
	for p := range queue {
		time.Sleep(time.Until(p.due))
		_, _ = device.Write(p.data) // fails only while the network is closing
	}
}
