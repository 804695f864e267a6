package agentclient

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// failoverGrace is how long reads wait for the next member before the cache may serve them.
	failoverGrace = 250 * time.Millisecond
	// A client goes offline if it finds no member with a quorum within searchTimeout plus
	// searchRoundTrips of the last connection. That covers minBackoff and five staggered dials.
	searchTimeout    = 700 * time.Millisecond
	searchRoundTrips = 6
	// quorumPollInterval is how often a recovering client checks whether an election can succeed.
	quorumPollInterval = 100 * time.Millisecond
)

// Connectivity is the state of an agent's connection, which determines the reads that its cache may
// serve. See docs/internals/agents.md.
type Connectivity string

const (
	// Online means that a member is connected, or was a moment ago. Cache misses wait for it.
	Online Connectivity = "online"
	// FailingOver means that the agent is searching for a member or recovering on one. The cache
	// serves every session whose position it has reached, and defers new watches.
	FailingOver Connectivity = "failing over"
	// Offline means that the search has found no member with a quorum. The cache serves all
	// readers except lock holders, even if it lacks a change that they have seen. Otherwise one lost
	// batch would make it unreadable for the whole outage.
	Offline Connectivity = "offline"
)

// connectivity returns the state of the connection. Callers hold mu.
func (d *dispatcher) connectivity() Connectivity {
	switch {
	case d.link != nil:
		return Online
	case d.refused != nil, !d.foundQuorum && !d.offlineAt.IsZero() && !time.Now().Before(d.offlineAt):
		return Offline
	case d.relay != nil, time.Since(d.lostAt) >= failoverGrace:
		return FailingOver
	}
	return Online
}

// beginSearch starts the time within which a member must respond, after a connection or a recovery
// has failed. Callers hold mu.
func (d *dispatcher) beginSearch() {
	if d.link != nil {
		d.lastRoundTrip = time.Duration(d.link.RoundTrip.Load())
	}
	if d.link != nil || d.foundQuorum || d.offlineAt.IsZero() {
		d.restartSearchTimeout()
	}
	d.foundQuorum = false
}

// restartSearchTimeout postpones the offline state. Callers hold mu.
func (d *dispatcher) restartSearchTimeout() {
	d.offlineAt = time.Now().Add(searchTimeout + searchRoundTrips*d.lastRoundTrip)
}

// recordQuorum records whether the member that the client has found has a quorum. While it has, the
// client keeps its sessions' order however long the recovery takes. An offline client stays so
// until resume, because a member that cannot complete recoveries must not interrupt cached reads.
func (d *dispatcher) recordQuorum(has bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foundQuorum = has && d.connectivity() != Offline
}

// beginRecovery records that the client has connected to a member, which does not take requests
// yet.
func (d *dispatcher) beginRecovery(l *protocol.Link, w *protocol.Welcome) {
	d.recordQuorum(!w.Alone)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dialed = l
	d.notifyChanged()
}

// recordRejection checks whether the member's response to q shows that its replica is not usable;
// see Client.ReplicaUnavailable.
func (c *Client) recordRejection(q *protocol.Query, v *tiers.View, err error) {
	if err == nil && len(v.Parts) > 0 {
		err = v.Parts[0].Err // the parts of one tree fail together
	}
	if !retry.Transient(err) || !c.Alone() {
		return
	}

	contract := c.Contract(q.Path)
	var unusable bool
	if stale, ok := errors.AsType[*tiers.StaleError](err); ok {
		unusable = !stale.Known // otherwise, only this route's max-staleness is exceeded
	} else if _, limited := errors.AsType[*tiers.LimitedError](err); !limited {
		// A read that needs no quorum fails only if the member is behind the reader, or if the
		// request that it follows has failed. Restoring a watch needs none, even on a strong route.
		unusable = q.After == 0 && !q.Fresh && (!contract.Linearizable || q.Watch.Rearm)
	}
	if unusable && contract.ReplicatedZxids {
		c.rejectedAt.Store(new(c.Zxid()))
	}
}

// pollQuorum keeps recording whether the member on l has a quorum, until the returned function is
// called. The survivor of a failed majority reports one for as long as an election could take, but
// can tell much earlier that the other voters refuse connections.
func (c *Client) pollQuorum(l *protocol.Link) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var work sync.WaitGroup
	work.Go(func() {
		for retry.Sleep(ctx, quorumPollInterval) == nil {
			var down bool
			_, err := c.rpc.roundTrip(ctx, l, protocol.KindQuorumDown, nil, &down)
			if ctx.Err() != nil || l.Err() != nil {
				return
			}
			c.rpc.recordQuorum(!c.Alone() && (err != nil || !down))
		}
	})
	return func() {
		cancel()
		work.Wait()
	}
}

// ResponsiveAddress returns the address to which a relay forwards a new connection: that of the
// client's member, once it has responded to a probe. If that member is silent, it waits for the
// next one, but not for the client's recovery there. It fails with tiers.ErrUnavailable if ctx is
// done.
//
// An agent that has just left a silent member would go offline if its relay forwarded it there
// again, or made it wait for an election.
func (c *Client) ResponsiveAddress(ctx context.Context) (string, error) {
	for {
		var l *protocol.Link
		err := c.rpc.await(ctx, func() bool {
			l = c.rpc.dialed
			return l != nil && l.Err() == nil && ctx.Err() == nil
		})
		if err != nil {
			return "", err
		}
		n, err := c.rpc.roundTrip(ctx, l, protocol.KindClock, nil, new(protocol.ClockResponse))
		if err == nil || l.Err() == nil && ctx.Err() == nil { // any response suffices
			return l.Addr, nil
		}
		c.rpc.mu.Lock()
		delete(c.rpc.calls, n)
		c.rpc.mu.Unlock()
	}
}
