package agentserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// agentConn is the server side of one agent connection. A frame passes through three steps:
//
//  1. routeFrame, on the reader, decides whether the frame has to wait in the [backlog].
//  2. handleInOrder takes the frames in the order of their arrival, on the reader or on the
//     backlog's worker. Frames that keep the connection and its sessions alive can skip this step.
//  3. startRequest passes the frame to the code for its kind, which responds when it has a result.
type agentConn struct {
	server *Server
	cfg    *Config
	tier   tiers.Tier // from Config.TierFor, or Config.Tier
	link   *protocol.Link
	conn   net.Conn // as accepted; only for its credentials
	auth   authorizer
	quota  *quota
	ctx    context.Context // canceled when the connection closes
	cancel context.CancelFunc
	// detached is the context of writes and ordered reads, which always run to completion. It is not
	// context.WithoutCancel(ctx): each lookup of a value in that wrapper allocates.
	detached context.Context
	work     sync.WaitGroup
	feeds    feedTable
	// description is the result of describeAgent. It is immutable once the connection is served.
	description sessioninfo.Description

	backlog  backlog
	pending  inFlight
	subtrees subtreeReads
	// resuming is the batch of KindAttach requests that has not started; see attach.go. It is owned
	// by the handler; see backlog.
	resuming []sideband.ResumeRequest

	mu sync.Mutex
	// cancels holds the cancel functions of the blocking reads in flight and of the large queued
	// responses, by request number. It is allocated on first use. Guarded by mu.
	cancels map[uint64]context.CancelFunc
	watches map[uint64]*agentWatch     // by number; guarded by mu
	live    int                        // number of confirmed watches; guarded by mu
	leases  map[uint64]attachment      // by attachment; guarded by mu
	counted int                        // number of sessions subject to rate limits; guarded by mu
	held    map[tiers.SessionID]uint64 // the latest attachment of a session; guarded by mu
	// heldResponses is the total of the sessionWindows. Guarded by mu.
	heldResponses int
}

func newAgentConn(s *Server, l *protocol.Link, who Agent, a *quota) *agentConn {
	ac := &agentConn{
		server: s, cfg: &s.cfg, tier: s.cfg.Tier, link: l, auth: authorizer{agent: who}, quota: a,
		watches: make(map[uint64]*agentWatch), leases: make(map[uint64]attachment),
		held: make(map[tiers.SessionID]uint64), feeds: feedTable{origin: time.Now()},
	}
	// The agent's cache can be newer than a restarted member's saved state.
	ac.ctx, ac.cancel = context.WithCancel(sideband.WithholdSavedState(s.ctx))
	ac.detached = sideband.WithholdSavedState(context.Background())
	ac.subtrees.init(s.turns.SubtreeReads)
	ac.backlog = backlog{link: l, limit: maxBacklog, handle: ac.handleInOrder, flush: ac.startResuming}
	ac.backlog.pause.init(l)
	return ac
}

// run handles requests until the connection closes, releases the agent's watches and sessions, and
// returns the cause.
func (ac *agentConn) run() error {
	ac.link.Borrow = true // routeFrame decodes or copies each body before it returns
	ac.link.ReturnConfirms = true
	ac.link.BeforeWait(func() {
		if !ac.backlog.active.Load() {
			ac.startResuming()
		}
	})
	var err error
	for err == nil {
		var f protocol.Frame
		if f, err = ac.link.Read(); err == nil {
			err = ac.routeFrame(f)
		}
	}

	if errors.Is(err, io.EOF) {
		ac.backlog.finish() // the agent's last frames may close or detach its sessions
	}
	ac.link.Fail(err)
	ac.cancel()
	ac.backlog.worker.Wait() // the worker uses the state that is released below

	ac.startResuming() // releases the quota of a batch that precedes an invalid request
	ac.mu.Lock()
	watches, leases := ac.watches, ac.leases
	for _, l := range leases {
		l.window.end()
	}
	ac.watches, ac.leases = nil, nil
	ac.mu.Unlock()
	if h, ok := ac.tier.(Throttler); ok {
		h.Drop(0)
	}
	for _, w := range watches {
		ac.tier.Unwatch(w, "", tiers.ScopeAny)
	}
	_ = ac.quota.addWatches(-len(watches)) // a decrease cannot fail
	for _, l := range leases {
		ac.detach(l.Lease)
	}
	ac.work.Wait()
	ac.link.Wait()
	return ac.link.Err()
}

// routeFrame handles a frame now, or queues it in the backlog. Only the reader calls it. An error
// closes the connection.
func (ac *agentConn) routeFrame(f protocol.Frame) error {
	switch {
	case !ac.backlog.inUse() && !ac.backlog.pause.applies():
		return ac.handleInOrder(f, 0)
	case f.Kind == protocol.KindPing, f.Kind == protocol.KindTouch, f.Kind == protocol.KindClock,
		f.Kind == protocol.KindRenewLease:
		return ac.startRequest(f, 0) // these use none of the handler's state
	case f.Kind == protocol.KindCancel:
		// The frame is queued as well, for a request that the handler has yet to start.
		ac.cancelRequest(f.Number)
	}
	return ac.backlog.add(f)
}

// handleInOrder handles the oldest frame, which has waited in the backlog for the given time. Only
// the handler calls it.
func (ac *agentConn) handleInOrder(f protocol.Frame, waited time.Duration) error {
	if f.Kind == protocol.KindConfirm {
		ac.link.SendReceipt(f.Number)
		return nil
	}
	if f.Kind != protocol.KindAttach {
		ac.startResuming() // the batch of attaches precedes this frame
	}
	return ac.startRequest(f, waited)
}

// startRequest starts the work for a frame. It does not wait for the result.
func (ac *agentConn) startRequest(f protocol.Frame, waited time.Duration) error {
	if f.Kind == protocol.KindRenew {
		return ac.renewCertificate(f)
	}
	if f.Oversize > 0 {
		return ac.rejectOversize(f)
	}
	if ac.cfg.FeedsOnly {
		switch f.Kind {
		case protocol.KindFeed, protocol.KindFeedClose, protocol.KindFeedAck, protocol.KindClock,
			protocol.KindFeedProgress, protocol.KindPing:
		case protocol.KindRead:
			return ac.readChunk(f)
		default:
			ac.respondError(f.Number, errFeedsOnly)
			return nil
		}
	}
	switch f.Kind {
	case protocol.KindRead, protocol.KindFollow:
		return ac.read(f)
	case protocol.KindSubmit:
		return ac.submit(f, time.Now().Add(-waited))
	case protocol.KindCancel:
		ac.cancelRequest(f.Number)
	case protocol.KindSessionReceipt:
		// A receipt waits for a pause like a request. Held responses could otherwise keep the link
		// full, and starve the requests in the backlog.
		ac.mu.Lock()
		ac.leases[f.Number].window.confirm()
		ac.mu.Unlock()
	case protocol.KindAddWatch:
		return ac.addWatch(f)
	case protocol.KindUnwatch:
		ac.removeWatch(f.Number)
	case protocol.KindOpen, protocol.KindAttach:
		return ac.attach(f, time.Now().Add(-waited))
	case protocol.KindTouch:
		return ac.touch(f, time.Now())
	case protocol.KindRenewLease:
		if ac.cfg.Renewer != nil {
			return ac.renewLease(f)
		}
		ac.respondError(f.Number, errUnknownRequest)
	case protocol.KindDetach:
		if l, ok := ac.removeAttachment(f.Number); ok {
			_ = wire.Unmarshal(f.Body, &l.HungUp) // without a valid body, HungUp stays false
			ac.detach(l)
		}
	case protocol.KindClose:
		return ac.closeSession(f)
	case protocol.KindOutcome:
		return ac.outcome(f)
	case protocol.KindFeed, protocol.KindFeedClose, protocol.KindFeedAck, protocol.KindClock,
		protocol.KindFeedProgress:
		return ac.handleFeed(f)
	case protocol.KindLogin:
		return ac.auth.logins.handle(f)
	case protocol.KindPing:
		ac.link.Send(protocol.Message{Kind: protocol.KindResponse, Number: f.Number, Urgent: true})
	case protocol.KindQuorumDown:
		return ac.pollQuorum(f)
	default:
		// The request comes from a newer agent. The error tells it that this member lacks the
		// feature.
		ac.respondError(f.Number, errUnknownRequest)
	}
	return nil
}

var errUnknownRequest = fmt.Errorf("%w: this member does not support the request type",
	errors.ErrUnsupported)

var errFeedsOnly = fmt.Errorf("%w: a relay serves only change feeds: send the request to a member",
	errors.ErrUnsupported)

// respond queues the response to a request. record is called when the response is written.
func (ac *agentConn) respond(call uint64, bytes int, record func() any) {
	ac.link.Send(protocol.Message{
		Kind: protocol.KindResponse, Number: call, Size: bytes,
		Body: func() []any { return []any{record()} },
	})
}

// respondTo is like respond, but the response to an urgent request is urgent too.
func (ac *agentConn) respondTo(request *protocol.Frame, bytes int, record func() any) {
	ac.link.Send(protocol.Message{
		Kind: protocol.KindResponse, Number: request.Number, Urgent: request.Kind.Urgent(),
		Size: bytes, Body: func() []any { return []any{record()} },
	})
}

func (ac *agentConn) respondError(call uint64, err error) {
	ac.respond(call, 100, func() any { return &protocol.Response{Err: protocol.EncodeError(err)} })
}

// reject responds with err, or returns err if it is a protocol violation.
func (ac *agentConn) reject(call uint64, err error) error {
	if errors.Is(err, protocol.ErrFrame) {
		return err
	}
	ac.respondError(call, err)
	return nil
}

// rejectOversize handles a frame whose body was discarded. A request whose size the application
// determines gets an error, because the agent would resend it on every new connection.
func (ac *agentConn) rejectOversize(f protocol.Frame) error {
	switch f.Kind {
	case protocol.KindSubmit, protocol.KindRead, protocol.KindFollow, protocol.KindAddWatch:
		ac.respondError(f.Number, &tiers.TooLargeError{Size: f.Oversize, Limit: ac.link.MaxBody})
		return nil
	}
	return fmt.Errorf("%w: invalid length %d", protocol.ErrFrame, f.Oversize)
}

// admit waits until the agent's quota has capacity for the request. It fails if the connection
// closes first.
func (ac *agentConn) admit(f *protocol.Frame) error {
	if !ac.quota.acquire(len(f.Body), ac.link.Done()) {
		return ac.link.Err()
	}
	return nil
}

// finish releases the quota that admit acquired for the request.
func (ac *agentConn) finish(f *protocol.Frame) { ac.quota.release(len(f.Body)) }

// withTrace adds the request's parent span, if any, to ctx.
func withTrace(ctx context.Context, parent string) context.Context {
	if parent == "" {
		return ctx
	}
	return sideband.WithTrace(ctx, parent)
}
