package eventualsearch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	sessions            = 8
	ephemeralsPerClient = 10
	sessionTimeout      = 20 * time.Second
)

// client owns a session, and behaves like a ZooKeeper client: it sends heartbeats to one node, and
// resumes its session at another one when it is disconnected.
type client struct {
	lease   tiers.Lease
	keys    []*key
	ended   bool     // the session has expired, or the client has abandoned it
	roams   bool     // the client disconnects by itself
	moved   bool     // the session may have changed its member in this round
	history []string // for the report of a violation

	node         *node
	process      *process     // of the node; nil while the client is not connected
	disconnected *atomic.Bool // set when the node drops the connection
	connecting   chan func()  // while a connection is pending, receives a function to complete it
	returnsAt    time.Time    // the end of a hang-up
}

func (c *client) connected() bool {
	return !c.ended && c.process != nil && c.node.process == c.process && !c.disconnected.Load()
}

// replenishClients replaces the clients whose sessions have ended.
func (s *search) replenishClients() {
	s.clients = slices.DeleteFunc(s.clients, func(c *client) bool { return c.ended })
	for _, c := range s.clients {
		c.moved = !c.connected() || replicaFor(c.node, c) == nil
	}
	for s.deployment != Standalone && len(s.clients) < sessions {
		c := &client{roams: !s.oneIn(3)}
		for range ephemeralsPerClient {
			k := s.addKey(s.newPath("ephemeral"), tiers.Ephemeral)
			k.owner = c
			c.keys = append(c.keys, k)
		}
		s.clients = append(s.clients, c)
	}
}

// driveClients sends the clients' heartbeats, and reconnects those that need it. If restless is
// set, some clients also disconnect by themselves.
func (s *search) driveClients(restless bool) {
	for _, c := range s.clients {
		select {
		case complete := <-c.connecting:
			c.connecting = nil
			complete()
		default:
		}

		if c.connected() {
			c.process.sessions.Touch(c.lease.ID)
			if restless && c.roams {
				s.maybeDisconnect(c)
			}
		}
		waits := c.connecting != nil || time.Now().Before(c.returnsAt)
		if !c.ended && !c.connected() && !waits {
			s.connect(c, pick(s.rand, s.nodes...))
		}
	}
}

// awaitClients waits up to a minute for the clients that are not connected. The znodes of a client
// that has hung up may be missing until it returns, and a check must not settle on that state.
func (s *search) awaitClients() {
	deadline := time.Now().Add(time.Minute)
	absent := func(c *client) bool { return !c.ended && !c.connected() }
	for slices.ContainsFunc(s.clients, absent) && time.Now().Before(deadline) {
		s.step(false)
	}
}

// maybeDisconnect occasionally moves a connected client, or lets it end its session.
func (s *search) maybeDisconnect(c *client) {
	table, quorumLost := c.process.sessions, c.process.quorumLost()
	switch {
	case s.oneIn(600):
		table.Close(context.Background(), c.lease) // if this fails, the session expires
		c.ended = true
		s.note(c, "closed")
	case quorumLost && s.oneIn(100):
		// The member provisionally deletes the znodes of a client that hangs up and stays away.
		c.lease.HungUp = true
		c.returnsAt = time.Now().Add(sessionTimeout + s.seconds(1, 10))
		for _, k := range s.keys {
			k.interrupted = k.interrupted || k.owner == c
		}
		s.note(c, "hung up")
		table.Detach(c.lease)
	case quorumLost && s.oneIn(15), s.oneIn(80):
		table.Detach(c.lease)
	default:
		return
	}
	c.process = nil
}

// connect opens or resumes the client's session at n, in the background.
func (s *search) connect(c *client, n *node) {
	c.process = nil
	p := n.process
	if p == nil || p.node != nil && p.node.DiscoveryErr() != nil {
		return
	}
	previous, done := c.lease, make(chan func(), 1)
	c.connecting = done

	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		disconnected := new(atomic.Bool)
		notify := func(error) { disconnected.Store(true) }
		var lease tiers.Lease
		var err error
		if previous.ID == 0 {
			lease, err = p.sessions.Open(ctx, sessionTimeout, notify)
		} else {
			lease, err = p.sessions.Attach(ctx, previous.ID, previous.Password[:], previous.Timeout, notify)
		}

		done <- func() {
			if errors.Is(err, tiers.ErrSessionExpired) {
				c.ended = true
				s.note(c, "expired at "+n.name)
			}
			if err != nil {
				return
			}
			c.lease = lease
			c.node = n
			c.process = p
			c.disconnected = disconnected
			c.moved = previous.ID != 0 || replicaFor(n, c) == nil
			s.note(c, "at "+n.name)
			if previous.ID != 0 {
				s.checked.Add(sessionMoves, 1)
			}
		}
	}()
}

// note adds an event to the client's history, which keeps the latest ones.
func (s *search) note(c *client, event string) {
	const maxEvents = 12
	c.history = append(c.history[max(0, len(c.history)+1-maxEvents):],
		fmt.Sprintf("(%s %s)", s.events.timestamp(time.Now()), event))
}

// writeEphemeral changes one of the client's own znodes.
func (s *search) writeEphemeral(c *client) {
	if !c.connected() {
		return
	}
	switch k := pick(s.rand, c.keys...); s.rand.IntN(8) {
	case 0, 1:
		s.delete(k, c.node)
	case 2:
		s.setACL(k, c.node)
	default:
		s.put(k, c.node)
	}
}
