package sessions

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
)

const (
	// Do not reuse method 1, which earlier releases sent.
	methodReportHosted  byte = 2 // the request is a hostedReport, and the response is empty
	methodReportClosed  byte = 3 // the request is a closedReport, and the response is empty
	methodReportClients byte = 4 // the request is a clientReport, and the response is empty
	methodTakeAll       byte = 5 // the request is a takeAllRequest, and the response a []takeAllAnswer
)

// Member describes a cluster member and its reachability.
type Member struct {
	Name      string
	Addr      string
	Alive     bool
	LastAlive time.Time // when an unreachable member was last alive, or zero if unknown
}

// Network implements Peers with RPCs over peernet.
type Network struct {
	self    string
	port    *peernet.Port
	members func() []Member
	nameOf  func(uint32) (string, bool)
	log     *slog.Logger
	server  *peernet.Server
	stop    context.CancelFunc // stops the reports; nil before Serve
	work    sync.WaitGroup     // tracks the goroutines that send reports

	mu      sync.Mutex
	clients map[endpoint]*peernet.Client // guarded by mu
	closed  bool                         // guarded by mu
}

// NewNetwork returns a Network for the member named self. The members function lists the cluster's
// members, and nameOf maps member numbers to names. Call Serve to handle incoming requests.
func NewNetwork(
	self string,
	port *peernet.Port,
	members func() []Member,
	nameOf func(uint32) (string, bool),
	log *slog.Logger,
) *Network {
	return &Network{
		self:    self,
		port:    port,
		members: members,
		nameOf:  nameOf,
		log:     log,
		clients: make(map[endpoint]*peernet.Client),
	}
}

// Serve starts handling other members' requests for the sessions in m, and reporting sessions that
// failed over to this member to the members that opened them. Both continue until Close.
func (n *Network) Serve(m *Manager) {
	n.server = peernet.Serve(n.port.Listener(peernet.Sessions), map[byte]peernet.Method{
		// Handovers run one at a time, for the same reason as Manager.inTurn.
		methodTakeAll:       {Handle: handleTakeAll(m), Ordered: true},
		methodReportHosted:  {Handle: handleHostedReport(m)},
		methodReportClosed:  {Handle: handleClosedReport(m)},
		methodReportClients: {Handle: handleClientReport(m)},
		methodLookup:        {Handle: handleLookup(m)},
	}, n.log)
	ctx, cancel := context.WithCancel(context.Background())
	n.stop = cancel
	n.work.Go(func() { n.runReports(ctx, m) })
	n.work.Go(func() { n.shareClients(ctx, m) })
}

// Self implements Peers.
func (n *Network) Self() string { return n.self }

// NameOf implements Peers.
func (n *Network) NameOf(number uint32) (string, bool) { return n.nameOf(number) }

// Absence implements Peers.
func (n *Network) Absence(name string) (absent time.Duration, known bool) {
	for _, x := range n.members() {
		if x.Name == name {
			switch {
			case x.Alive:
				return 0, true
			case x.LastAlive.IsZero():
				return 0, false
			}
			return max(time.Since(x.LastAlive), 1), true
		}
	}
	return 0, false
}

// recipients returns the other members to contact, and how many of them form a majority with this
// one. It omits those that gossip reports as dead, unless too few would remain: a partition may have
// healed before gossip has noticed.
func (n *Network) recipients() (members []Member, needed int) {
	all := n.members()
	needed = len(all) / 2
	all = slices.DeleteFunc(all, func(x Member) bool { return x.Name == n.self })
	members = slices.DeleteFunc(slices.Clone(all), func(x Member) bool { return !x.Alive })
	if len(members) < needed {
		return all, needed
	}
	return members, needed
}

// endpoint is the key of a cached peer connection. It includes the member's name because another
// member may reuse the address.
type endpoint struct{ name, addr string }

func (n *Network) client(m Member) *peernet.Client {
	key := endpoint{m.Name, m.Addr}
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.clients[key]
	if c == nil {
		c = n.dial(key)
		if n.closed {
			c.Close()
		} else {
			n.clients[key] = c
		}
	}
	return c
}

// dial returns a new client for a member, which connects on first use.
func (n *Network) dial(to endpoint) *peernet.Client {
	return peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
		return n.port.DialMember(ctx, peernet.Sessions, to.name, to.addr)
	})
}

// closeDeparted closes the connections to members that are no longer listed at their address.
func (n *Network) closeDeparted() {
	members := n.members()
	var departed []*peernet.Client
	n.mu.Lock()
	for key, c := range n.clients {
		if !slices.ContainsFunc(members, key.is) {
			departed = append(departed, c)
			delete(n.clients, key)
		}
	}
	n.mu.Unlock()
	for _, c := range departed {
		c.Close()
	}
}

// Close stops the reports and the server, and closes all peer connections.
func (n *Network) Close() error {
	if n.stop != nil {
		n.stop()
		n.work.Wait()
	}
	n.mu.Lock()
	n.closed = true
	clients := n.clients
	n.clients = nil
	n.mu.Unlock()
	for _, c := range clients {
		c.Close()
	}
	if n.server != nil {
		return n.server.Close()
	}
	return nil
}
