package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// baseAwaitedBatches is the window of awaited batches on a local network, where they run back to
// back. On a long link they overlap; see window.Flow.
const baseAwaitedBatches = 1

var (
	errRenewalRefused = fmt.Errorf("%w: a voter has refused the renewal, because the session is ending or a restore is in progress",
		tiers.ErrUnavailable)
	errLaggingRenewer = errors.New("this member lags too far to renew sessions: try another member")
)

// awaitedHeartbeats collects the heartbeats of Tier.Renew, whose callers wait for the result. They
// are confirmed like those of hosted sessions, but sent as soon as the window allows, and never
// sent again.
//
// A heartbeat never joins a batch that has been sent. The voters may have recorded that batch
// before the call began, so the session could expire before the end of the caller's lease.
type awaitedHeartbeats struct {
	wake notify.Signal // set when next is created

	mu   sync.Mutex
	next *awaitedBatch // the batch that has not been sent, or nil; guarded by mu
}

// awaitedBatch is the set of heartbeats that share one round trip to the voters.
type awaitedBatch struct {
	// lines is guarded by awaitedHeartbeats.mu until the batch is taken. All ages are zero, which can
	// only postpone an expiry.
	lines []heartbeat

	done    chan struct{} // closed once the following fields are set
	refused []tiers.SessionID
	err     error
}

// join adds a heartbeat to the next batch, and returns that batch.
func (q *awaitedHeartbeats) join(id tiers.SessionID) *awaitedBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil {
		q.next = &awaitedBatch{done: make(chan struct{})}
		q.wake.Set()
	}
	q.next.lines = append(q.next.lines, heartbeat{Session: id})
	return q.next
}

// take closes the next batch to further heartbeats and returns it. It must be called once for each
// receipt of wake.
func (q *awaitedHeartbeats) take() *awaitedBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.next
	q.next = nil
	return b
}

// Renew has the leader and a quorum confirm one heartbeat of a session, whichever member hosts it.
// It writes no log entry, and concurrent calls share their messages.
//
// It returns the session's timeout in the local tree. Unless a later entry shortens that timeout,
// the session cannot expire within it, counted from the call. For a current timeout, call tiers.Sync
// first. Renew returns tiers.ErrSessionExpired if the local tree shows that the session has ended,
// and tiers.ErrUnavailable if the heartbeat is not confirmed.
func (t *Tier) Renew(ctx context.Context, id tiers.SessionID) (time.Duration, error) {
	// The voters would keep the heartbeat time of an unknown session permanently.
	if _, err := t.loggedTimeout(id); err != nil {
		return 0, err
	}

	b := t.heartbeats.awaited.join(id)
	var err error
	select {
	case <-b.done:
		err = b.err
	case <-ctx.Done():
		err = ctxerr.Of(ctx)
	case <-t.ended:
		return 0, errClosed
	}
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w: no quorum has confirmed the renewal: %w", tiers.ErrUnavailable, err)
	case slices.Contains(b.refused, id):
		return 0, errRenewalRefused
	}
	return t.loggedTimeout(id)
}

// loggedTimeout returns the timeout of a session that is live in the local tree.
func (t *Tier) loggedTimeout(id tiers.SessionID) (time.Duration, error) {
	switch info, status := t.tree.Session(id); status {
	case tree.SessionLive:
		return info.Timeout, nil
	case tree.SessionEnded:
		return 0, tiers.ErrSessionExpired
	}
	return 0, fmt.Errorf("%w: this member has no record of the session %v", tiers.ErrUnavailable, id)
}

// runAwaited sends the awaited batches until ctx is canceled.
func (h *heartbeats) runAwaited(ctx context.Context) {
	gate := window.NewGate()
	flow := func() window.Flow {
		return window.Flow{Base: baseAwaitedBatches, RoundTrip: h.estimates.minRoundTime()}
	}
	for h.awaited.wake.Wait(ctx) == nil && gate.Wait(ctx, nil, flow) {
		b := h.awaited.take()
		gate.Add(0)
		h.work.Go(func() {
			defer gate.Done(0)
			defer close(b.done)
			b.refused, b.err = h.sendAwaited(ctx, b.lines)
		})
	}
}

// sendAwaited is like confirm, but fails at a member that must not renew sessions.
func (h *heartbeats) sendAwaited(
	ctx context.Context, lines []heartbeat,
) (refused []tiers.SessionID, err error) {
	if err := h.diverged(); err != nil {
		return nil, err
	}
	if h.lag.abandonsSessions() {
		return nil, errLaggingRenewer
	}
	h.informHosts(lines)
	return h.confirm(ctx, lines, time.Now())
}

// informHosts sends each non-voting member the heartbeats of the sessions that it hosts, which it
// would otherwise list as silent. The responses do not count toward a renewal.
func (h *heartbeats) informHosts(lines []heartbeat) {
	servers := h.configuration().Servers
	isOtherNonvoter := func(s raft.Server) bool {
		return s.Suffrage != raft.Voter && string(s.ID) != h.cfg.Name
	}
	if !slices.ContainsFunc(servers, isOtherNonvoter) {
		return
	}

	byHost := make(map[string][]heartbeat)
	for _, x := range lines {
		info, _ := h.tree.Session(x.Session)
		if host, known := h.tree.Member(info.Host.Member); known {
			byHost[host.Name] = append(byHost[host.Name], x)
		}
	}
	for _, s := range servers {
		hosted := byHost[string(s.ID)]
		if len(hosted) == 0 || !isOtherNonvoter(s) {
			continue
		}
		if body, err := wire.Marshal(hosted); err == nil {
			h.peers.Get(string(s.ID)).Go(methodHeartbeats, body, func([]byte, error) {})
		}
	}
}
