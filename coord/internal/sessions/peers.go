package sessions

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	methodTake byte = 1 // a question; an Answer
	methodKept byte = 2 // a kept; the answer is empty
)

type question struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
	Asker    string
}

// moment goes behind a question. Members of 0.1.0 neither send nor read it.
type moment struct {
	_msgpack struct{}   `msgpack:",as_array"`
	AsOf     tiers.Zxid // see Manager.Give
}

// Member is one line of the membership.
type Member struct {
	Name      string
	Addr      string
	Alive     bool
	LastAlive time.Time // of one that is not alive; zero if it is not known
}

// Network asks the other members over peernet. It implements Peers.
type Network struct {
	self    string
	port    *peernet.Port
	members func() []Member
	nameOf  func(uint32) (string, bool)
	log     *slog.Logger
	server  *peernet.Server
	stop    context.CancelFunc // of telling; nil before Serve
	work    sync.WaitGroup     // likewise

	mu      sync.Mutex
	clients map[endpoint]*peernet.Client // guarded by mu
	closed  bool                         // guarded by mu
}

// NewNetwork asks the members that members tells of, from the member called self. Serve makes this
// one answer.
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

// Serve answers the other members with m's sessions until Close.
func (n *Network) Serve(m *Manager) {
	n.server = peernet.Serve(n.port.Listener(peernet.Sessions), map[byte]peernet.Method{
		methodTake: {Handle: func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
			var q question
			var at moment
			if err := wire.Unmarshal(body, &q, &at); err != nil {
				return nil, fmt.Errorf("malformed question about a session: %w", err)
			}
			a, err := m.Give(q.Session, q.Asker, at.AsOf)
			if err != nil {
				return nil, err
			}
			return wire.Marshal(&a)
		}},
		methodKept: {Handle: handleKept(m)},
	}, n.log)
	ctx, cancel := context.WithCancel(context.Background())
	n.stop = cancel
	n.work.Go(func() { n.tellHomes(ctx, m) })
}

// Self is this member's name.
func (n *Network) Self() string { return n.self }

// NameOf is the name of a member by its number.
func (n *Network) NameOf(number uint32) (string, bool) { return n.nameOf(number) }

// Absence is for how long a member has not been reachable.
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

// Take asks all other reachable members at once; one whose connection breaks meanwhile a second
// time, over a new one: its machine may say by then that it does not run.
func (n *Network) Take(
	ctx context.Context, id tiers.SessionID, asOf tiers.Zxid, late func(Answer),
) map[string]Answer {
	answers := make(map[string]Answer)
	body, err := wire.Marshal(&question{Session: id, Asker: n.self}, &moment{AsOf: asOf})
	if err != nil {
		n.log.Error("could not encode a question about a session", "err", err)
		return answers
	}
	var mu sync.Mutex // guards answers, left and over
	left, over := 0, false
	enough := notify.NewSignal()
	var ask func(x Member, again bool)
	answered := func(x Member, again bool, b []byte, err error) {
		var a Answer
		if err == nil {
			err = wire.Unmarshal(b, &a)
		}
		var remote *peernet.RemoteError
		broken := err != nil && !errors.Is(err, syscall.ECONNREFUSED) && !errors.As(err, &remote) &&
			!errors.Is(err, peernet.ErrClientClosed)
		mu.Lock()
		if broken && !again && !over {
			mu.Unlock() // the answer may come before ask returns
			ask(x, true)
			return
		}
		defer mu.Unlock()
		switch {
		case over:
			left--
			if err == nil && a.Held {
				late(a)
			}
			return
		case err == nil:
			answers[x.Name] = a
		case errors.Is(err, syscall.ECONNREFUSED):
			answers[x.Name] = Answer{Gone: true}
		default:
			n.log.Debug("a member does not answer about a session",
				"member", x.Name, "session", id, "err", err)
		}
		left--
		if left == 0 || a.Held {
			enough.Set()
		}
	}
	ask = func(x Member, again bool) {
		n.client(x).Go(
			methodTake,
			body,
			func(b []byte, err error) { answered(x, again, b, err) },
		)
	}
	members := slices.DeleteFunc(n.members(),
		func(x Member) bool { return !x.Alive || x.Name == n.self })
	left = len(members)
	for _, x := range members {
		ask(x, false)
	}
	if len(members) > 0 {
		select {
		case <-enough:
		case <-ctx.Done():
		}
	}
	mu.Lock()
	over = true
	mu.Unlock()
	return answers
}

// endpoint identifies a connection. The address is not enough, because members reuse addresses.
type endpoint struct{ name, addr string }

func (n *Network) client(m Member) *peernet.Client {
	key := endpoint{m.Name, m.Addr}
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.clients[key]
	if c == nil {
		c = peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
			return n.port.DialMember(ctx, peernet.Sessions, m.Name, m.Addr)
		})
		if n.closed {
			c.Close()
		} else {
			n.clients[key] = c
		}
	}
	return c
}

// Close stops asking and answering.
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
