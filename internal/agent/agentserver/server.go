package agentserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// helloTimeout is how long a new connection may take to send its Hello.
	helloTimeout = 10 * time.Second
	// maxHello limits the size of a Hello in bytes.
	maxHello = 64 << 10
)

// errOldAgent refuses an agent whose release is not supported. That agent shows the message.
var errOldAgent = fmt.Errorf("%w: the cluster no longer serves agents, relays and commands of Strata 0.9.0 or earlier: upgrade this one",
	tiers.ErrUnavailable)

// Server serves agents until it is closed.
type Server struct {
	instance uint64 // see protocol.Welcome.Instance; immutable

	cfg    Config
	l      net.Listener
	log    *slog.Logger
	ctx    context.Context
	stop   context.CancelFunc
	work   sync.WaitGroup
	quotas quotaTable
	turns  *turns.Node
	lobby  *turns.Lobby

	responses   responseBudget
	renewals    renewalQueue
	quorumPolls pollPacer
	flusher     protocol.Flusher

	oldAgentWarning rate.Sometimes // refused agents reconnect several times per second

	mu        sync.Mutex
	conns     map[*agentConn]struct{} // guarded by mu
	secondary int                     // connections in conns that only read chunks; guarded by mu
}

// Serve starts serving the agents that connect to l.
func Serve(l net.Listener, h Config) *Server {
	h.Logger = cmp.Or(h.Logger, slog.New(slog.DiscardHandler))
	s := &Server{cfg: h, l: l, log: h.Logger, conns: make(map[*agentConn]struct{})}
	s.oldAgentWarning.Interval = time.Minute
	s.turns = cmp.Or(h.Turns, turns.NewNode())
	s.lobby = s.turns.NewLobby()
	s.responses.limit = s.turns.MemoryLimit / memoryShare
	s.instance = rand.Uint64() | 1 // zero means unknown
	s.ctx, s.stop = context.WithCancel(context.Background())
	// Capture the initial state before accepting connections, so that no change is missed.
	if h.Changed != nil || h.AloneChanged != nil {
		changed, alone := changeSignal(h.Changed), changeSignal(h.AloneChanged)
		s.work.Go(func() { s.watchHost(changed, alone) })
	}
	if h.Members != nil || h.Cluster != nil || h.Alone != nil {
		last := s.topology()
		s.work.Go(func() { s.broadcastTopology(last) })
	}
	s.work.Go(s.accept)
	return s
}

// Agents returns the number of connected agents.
func (s *Server) Agents() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns) - s.secondary
}

// Close closes the listener and all connections. The agents' sessions stay alive.
func (s *Server) Close() error {
	s.stop()
	err := s.l.Close()
	s.DisconnectAll()
	s.work.Wait()
	s.flusher.Wait()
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
			if err := s.serve(c); errors.Is(err, errSubtreeStalled) {
				s.log.Warn("closed the connection of an agent or Go client that stopped reading a subtree while other reads waited: check whether its process is paused or its network is down", "from", c.RemoteAddr())
			} else if err != nil {
				s.log.Debug("agent connection closed", "from", c.RemoteAddr(), "err", err)
			}
		})
	}
}

// watchHost broadcasts route changes to the agents. When the member loses quorum, it disconnects
// all agents once, so that they can look for a member that still has one.
func (s *Server) watchHost(changed, alone <-chan struct{}) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
			changed = changeSignal(s.cfg.Changed)
			s.broadcast(protocol.Message{Kind: protocol.KindRoutes, Size: 100, Body: func() []any {
				// Read the routes when the frame is written, so that they are never older than
				// those in the handshake response.
				return []any{s.contracts()}
			}})
		case <-alone:
			alone = changeSignal(s.cfg.AloneChanged)
			if s.cfg.Alone() {
				s.DisconnectAll()
			}
		}
	}
}

// changeSignal calls an optional Config callback and returns its notification channel. If the
// callback is nil, it returns a nil channel, which never fires.
func changeSignal(change func() <-chan struct{}) <-chan struct{} {
	if change == nil {
		return nil
	}
	return change()
}

// broadcast sends m to all agents.
func (s *Server) broadcast(m protocol.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ac := range s.conns {
		ac.link.Send(m)
	}
}

// DisconnectAll closes the current connections. Closing a socket waits until its reader has been
// scheduled, which is slow on a busy host. The connections are therefore closed concurrently, and
// without holding mu, which the agents need to reconnect.
func (s *Server) DisconnectAll() {
	var closing sync.WaitGroup
	defer closing.Wait()
	for _, ac := range s.connections() {
		closing.Go(func() { ac.link.Fail(protocol.ErrReconnect) })
	}
}

func (s *Server) connections() []*agentConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

// serve performs the handshake and serves one connection. It returns the reason for its end.
func (s *Server) serve(c net.Conn) error {
	defer c.Close()
	stop := context.AfterFunc(s.ctx, func() { c.Close() })
	defer stop()
	who, err := s.cfg.Who(c)
	if err == nil {
		err = c.SetReadDeadline(time.Now().Add(helloTimeout))
	}
	if err != nil {
		return err
	}
	account, refusal := s.quotas.addConn(&who)
	if refusal == nil {
		defer account.removeConn()
	}
	waiting := &turns.Conn{Conn: c}
	defer waiting.StopReading()
	l := protocol.NewLink(waiting, protocol.ServerBuffer)
	l.MaxBody = maxHello
	number, h, err := readHello(l)
	if err != nil {
		return err
	}
	// The response makes the agent resume its sessions, watches and feeds, so the turns pace that
	// work too.
	turn, err := s.lobby.Admit(s.ctx, waiting, h.Priority)
	if err != nil {
		return err
	}
	defer turn.End()
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	if most := s.cfg.Most; refusal == nil && most > 0 && s.Agents() >= most {
		refusal = fmt.Errorf("%w: this member has reached its agent limit (%d)",
			tiers.ErrUnavailable,
			most)
	}
	if !h.DelaysReceipts {
		refusal = errOldAgent
		s.oldAgentWarning.Do(func() {
			s.log.Warn("refused an agent, relay or command of Strata 0.9.0 or earlier: upgrade it",
				"from", c.RemoteAddr())
		})
	}
	wantsPasswords := !who.Trusted
	pauses := !s.cfg.FeedsOnly
	var parts bool // set before the answer is sent
	answer := protocol.Message{Kind: protocol.KindResponse, Number: number, Body: func() []any {
		w := s.welcome()
		w.Parts, w.Scans, w.WantsPasswords = parts, true, wantsPasswords
		w.From, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // empty on error
		w.Relayed, w.Pauses = who.Relayed, pauses
		if refusal != nil {
			w.Err = protocol.EncodeError(refusal)
		}
		return []any{&w}
	}}
	if refusal != nil {
		turn.End()
		return errors.Join(refusal, writeUnpaced(l, &answer))
	}
	l.MaxBody = protocol.MaxFrame
	if s.cfg.MaxTxn > 0 {
		l.MaxBody = min(l.MaxBody, 2*s.cfg.MaxTxn+maxHello) // allow for encoding overhead
	}
	l.ReportProgress = true
	ac := newAgentConn(s, l, who, account)
	ac.conn = c
	ac.backlog.pause.enabled = pauses
	ac.description = describeAgent(c.RemoteAddr(), &who, h.Local)
	ac.auth.logins.required = wantsPasswords
	ac.auth.logins.warn = sync.OnceFunc(func() {
		s.log.Warn("denied a digest login because the agent did not send its password: in Go call the node's Login method", "agent", c.RemoteAddr())
	})
	if s.cfg.TierFor != nil {
		ac.tier = s.cfg.TierFor(c.RemoteAddr(), &who)
	}
	parts = tiers.ReadsParts(ac.tier)
	// Register the connection and queue the Welcome under one lock. The Welcome is then the first
	// frame, and every later change is broadcast to the agent.
	second := 0
	if h.Pieces {
		second = 1
	}
	s.mu.Lock()
	s.conns[ac] = struct{}{}
	s.secondary += second
	l.Send(answer)
	s.mu.Unlock()
	turn.End()
	stop()                                  // DisconnectAll closes the connection from here on
	if _, err := s.cfg.Who(c); err != nil { // a DisconnectAll during the handshake has missed it
		l.Fail(err)
	}
	err = ac.run()
	s.mu.Lock()
	delete(s.conns, ac)
	s.secondary -= second
	s.mu.Unlock()
	return err
}

// readHello reads the first request of a connection, and also returns its number.
func readHello(l *protocol.Link) (number uint64, h protocol.Hello, err error) {
	f, err := l.Read()
	if err == nil && f.Kind != protocol.KindHello {
		err = protocol.ErrFrame
	}
	if err == nil {
		err = wire.Unmarshal(f.Body, &h)
	}
	return f.Number, h, err
}

// writeUnpaced writes m as a single frame without a request for a receipt, which an agent of any
// release can read. No message may be queued on l.
func writeUnpaced(l *protocol.Link, m *protocol.Message) error {
	b, err := protocol.AppendMessage(nil, m)
	if err != nil {
		return err
	}
	return l.Flush(b)
}

func (s *Server) welcome() protocol.Welcome {
	w := protocol.Welcome{
		Err: protocol.EncodeError(s.cfg.Ready()), Member: s.cfg.Member, Now: time.Now().UnixMilli(),
		MaxTxn: s.cfg.MaxTxn, WriteIDs: true, ExtendedOps: true, Instance: s.instance, Paced: true,
		Renews: true, Splits: true, RenewsLeases: s.cfg.Renewer != nil,
	}
	at := s.topology()
	w.Members, w.Cluster, w.Cut, w.Alone = at.Members, at.Cluster, at.Cut, at.Cut
	w.Quarantined, w.NoSessionIDs = at.Quarantined, at.NoSessionIDs
	w.Paths, w.Leads = s.contracts(), s.cfg.Leads != nil && s.cfg.Leads()
	if s.cfg.SyncedThrough != nil {
		w.SyncedThrough = int64(s.cfg.SyncedThrough())
	}
	if s.cfg.PreviousCluster != nil {
		w.Replaced = s.cfg.PreviousCluster()
	} else if w.Alone {
		ctx, cancel := context.WithTimeout(context.Background(), renewalTimeout)
		defer cancel()
		// After an error, the zxid is 0, and agents prefer other members.
		v, _ := s.cfg.Tier.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing, Prefix: true})
		w.Zxid = int64(v.Zxid)
	}
	return w
}

// hidesZxid reports whether agents must not learn the member's zxid; see
// Config.NeverReachedQuorum.
func (s *Server) hidesZxid() bool {
	return s.cfg.NeverReachedQuorum != nil && s.cfg.NeverReachedQuorum()
}

// contracts returns the contracts of all routes.
func (s *Server) contracts() (all []protocol.Contract) {
	for _, prefix := range s.cfg.Routes() {
		c := s.cfg.Tier.Contract(prefix)
		all = append(all, protocol.EncodeContract(prefix, &c))
	}
	return all
}

// EachAgent calls f for each connection with its tier and its numbers of sessions and watches.
// Sessions that are exempt from limits are not counted.
func (s *Server) EachAgent(f func(t tiers.Tier, sessions, watches int)) {
	for _, ac := range s.connections() {
		ac.mu.Lock()
		sessions, watches := ac.counted, ac.live
		ac.mu.Unlock()
		f(ac.tier, sessions, watches)
	}
}
