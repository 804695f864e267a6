package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// Host is what a member offers to agents. All but Cluster, TierFor, Feeder, Members, Alone, Leads,
// Changed and Logger is required.
type Host struct {
	Member string // its name
	// Cluster names the cluster, or returns nothing while that is not known. Nil: it never is.
	Cluster  func() string
	Tier     tiers.Tier
	Sessions tiers.SafeSessions
	// TierFor returns Tier as an agent is to use it that comes from an address. It may be a Holder.
	// Nil: all use Tier.
	TierFor func(net.Addr, *Agent) tiers.Tier
	// Feeder may take a moment to begin a feed; nil: agents get none.
	Feeder tiers.Feeder
	// FeedsOnly: nothing else is answered, and only Tier's contracts count. For relays.
	FeedsOnly bool
	// Upstream is the client of a relay, and nil on a member. When it adopts a rebuilt cluster, the
	// relay disconnects its agents so that they verify the cluster again.
	Upstream *Client
	// Piece reads what tiers.Query.IsPiece is true for. It is answered in spite of FeedsOnly; nil:
	// it is not.
	Piece func(ctx context.Context, path string) (tiers.View, error)
	// Routes returns the prefixes whose contracts may differ, with "/".
	Routes func() []string
	// Changed is closed when Routes, or what is behind them, has changed.
	Changed func() <-chan struct{}
	// Outcome tells what became of a txn: see coord.Node.OutcomeOf.
	Outcome func(
		ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
		settle bool,
	) (tiers.Outcome, error)
	// Proves tells whether a password is that of a session, which may have ended. Errors:
	// tiers.ErrBadPassword, tiers.ErrUnavailable if it can't be known now.
	Proves func(session tiers.SessionID, password []byte) error
	// Ready says why agents can't be served now; nil: they can.
	Ready func() error
	// Who tells who is at the other end of a connection. Error: the connection is refused.
	Who func(net.Conn) (Agent, error)
	// Members are the addresses where agents are served.
	Members func() []string
	// Alone tells that no majority is in reach of this member, and AloneChanged is closed at the
	// next change of that.
	Alone        func() bool
	AloneChanged func() <-chan struct{}
	// Leads tells that this member leads: agents read pieces of large values elsewhere.
	Leads func() bool
	// Most bounds the agents that are connected at once; 0: no bound.
	Most int
	// MaxTxn is the longest txn that the tier takes, in bytes; 0: not known.
	MaxTxn int
	Logger *slog.Logger
}

// Holder is a tree that may hold txns and new sessions back, as limits say. It has one agent.
type Holder interface {
	// Enter lets the agent open a session, or says why it can't yet: with a *tiers.LimitedError.
	// settled is to be called when the session is there, or will not be.
	Enter() (settled func(), err error)
	// LetGo sends what is held back of a session: that ends.
	LetGo(tiers.SessionID)
	// Drop refuses what is held back of a session: the agent does not have it any more, or sends
	// everything again elsewhere. 0 stands for all sessions.
	Drop(tiers.SessionID)
}

// Agent is who is at the other end of a connection.
type Agent struct {
	// Identities are added to those of each caller.
	Identities []tiers.Identity
	// Trusted agents speak for whomever they say, and for any session, as a member does. Others can
	// only pass on digests, whose ids are hashes of passwords, which nobody else is shown; they are
	// told of changes that they or these may read; and use the sessions that they have attached.
	Trusted bool
	// Relayed agents come by way of a relay.
	Relayed bool
	// From is the address that they come from. What an agent may take is counted for each.
	From string
	// Name stands in histories for callers who say nothing of themselves; empty: nothing does.
	Name string
}

const (
	// helloTimeout is how long an agent may take to say hello.
	helloTimeout = 10 * time.Second
	// maxHello bounds a hello, in bytes.
	maxHello = 64 << 10
)

// Server serves agents until Close.
type Server struct {
	host     Host
	l        net.Listener
	log      *slog.Logger
	ctx      context.Context
	stop     context.CancelFunc
	work     sync.WaitGroup
	accounts accounts

	mu     sync.Mutex
	guests map[*guest]struct{} // guarded by mu
	// second counts those guests that are further connections of agents; guarded by mu
	second int
}

// Serve serves the agents that connect to l.
func Serve(l net.Listener, h Host) *Server {
	if h.Logger == nil {
		h.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{host: h, l: l, log: h.Logger, guests: make(map[*guest]struct{})}
	s.ctx, s.stop = context.WithCancel(context.Background())
	// What agents are told later is compared with what was before the first could connect.
	if h.Changed != nil || h.AloneChanged != nil {
		changed, alone := changeOf(h.Changed), changeOf(h.AloneChanged)
		s.work.Go(func() { s.follow(changed, alone) })
	}
	if h.Members != nil || h.Cluster != nil || h.Alone != nil {
		last := s.whereabouts()
		s.work.Go(func() { s.tellWhereabouts(last) })
	}
	if h.Upstream != nil {
		h.Upstream.OnClusterChange(s.sendAway)
	}
	s.work.Go(s.accept)
	return s
}

// Agents is the number of agents that are connected.
func (s *Server) Agents() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.guests) - s.second
}

// Close ends the connections. Sessions of agents go on elsewhere.
func (s *Server) Close() error {
	s.stop()
	err := s.l.Close()
	s.sendAway()
	s.work.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func (s *Server) accept() {
	for {
		c, err := s.l.Accept()
		if err != nil {
			return
		}
		s.work.Go(func() {
			if err := s.serve(c); err != nil {
				s.log.Debug("an agent's connection has ended", "from", c.RemoteAddr(), "err", err)
			}
		})
	}
}

// errComeAgain ends a connection of an agent that is to look for its member anew.
var errComeAgain = errors.New("the member's routes or its majority have changed: connect again")

// follow tells the agents when the routes have changed, and sends them away once when the majority
// is lost: another member may have one.
func (s *Server) follow(changed, alone <-chan struct{}) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
			changed = changeOf(s.host.Changed)
			s.tell(message{kind: kindRoutes, bytes: 100, body: func() []any {
				return []any{s.contracts()} // those of the moment when it is written, as in a welcome
			}})
		case <-alone:
			alone = changeOf(s.host.AloneChanged)
			if s.host.Alone() {
				s.sendAway()
			}
		}
	}
}

// changeOf is what is closed at the next change; nil: there is none.
func changeOf(change func() <-chan struct{}) <-chan struct{} {
	if change == nil {
		return nil
	}
	return change()
}

// tell sends m to all agents.
func (s *Server) tell(m message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := range s.guests {
		g.link.send(m)
	}
}

func (s *Server) sendAway() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := range s.guests {
		g.link.fail(errComeAgain)
	}
}

// serve serves one agent until its connection ends. It returns why that was.
func (s *Server) serve(c net.Conn) error {
	defer c.Close()
	stop := context.AfterFunc(s.ctx, func() { c.Close() })
	defer stop()
	who, err := s.host.Who(c)
	if err == nil {
		err = c.SetReadDeadline(time.Now().Add(helloTimeout))
	}
	if err != nil {
		return err
	}
	account, full := s.accounts.enter(&who)
	if full == nil {
		defer account.leave()
	}
	l := newLink(c, guestBuffer)
	l.most = maxHello
	f, err := l.read()
	if err == nil && f.kind != kindHello {
		err = errFrame
	}
	var h hello
	if err == nil {
		err = wire.Unmarshal(f.body, &h)
	}
	if err == nil {
		err = c.SetReadDeadline(time.Time{})
	}
	if err != nil {
		return err
	}
	if most := s.host.Most; full == nil && most > 0 && s.Agents() >= most {
		full = fmt.Errorf("%w: this member serves as many agents as it may: %d", tiers.ErrUnavailable,
			most)
	}
	answer := message{kind: kindAnswer, call: f.call, body: func() []any {
		w := s.welcome()
		w.From, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // or nobody knows
		if w.Relayed = who.Relayed; full != nil {
			w.Err = failureOf(full)
		}
		return []any{&w}
	}}
	if full != nil {
		l.send(answer)
		l.wait()
		return full
	}
	l.most = maxFrame
	if s.host.MaxTxn > 0 {
		l.most = min(l.most, 2*s.host.MaxTxn+maxHello) // another encoding may be longer
	}
	g := newGuest(s, l, who, account)
	if s.host.TierFor != nil {
		g.tier = s.host.TierFor(c.RemoteAddr(), &who)
	}
	// The answer is made when the agent is among the guests, and goes first: whatever changes later
	// is told.
	second := 0
	if h.Pieces {
		second = 1
	}
	s.mu.Lock()
	s.guests[g] = struct{}{}
	s.second += second
	l.send(answer)
	s.mu.Unlock()
	stop() // from now on sendAway does it
	err = g.run()
	s.mu.Lock()
	delete(s.guests, g)
	s.second -= second
	s.mu.Unlock()
	return err
}

func (s *Server) welcome() welcome {
	w := welcome{
		Err: failureOf(s.host.Ready()), Member: s.host.Member, Now: time.Now().UnixMilli(),
		MaxTxn: s.host.MaxTxn, WriteIDs: true,
	}
	at := s.whereabouts()
	w.Members, w.Cluster, w.Cut, w.Alone = at.Members, at.Cluster, at.Cut, at.Cut
	w.Paths, w.Leads = s.contracts(), s.host.Leads != nil && s.host.Leads()
	if up := s.host.Upstream; up != nil {
		w.Replaced = up.pin.predecessor()
	}
	return w
}

// contracts are those of all paths.
func (s *Server) contracts() (all []contract) {
	for _, prefix := range s.host.Routes() {
		c := s.host.Tier.Contract(prefix)
		all = append(all, contractOf(prefix, &c))
	}
	return all
}
