package sessions

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// The leader logs the expiry of a registered session, and any member may have to list it. Both are
// most needed when the session's host has failed. The host therefore sends the description of the
// client to every other member: once when the log has assigned the session to it, and again after
// each change. A member that has restarted receives the descriptions of the other members' sessions
// again, as well as those of the sessions that it hosted before.
//
// Descriptions exist only in memory, and no request waits for them. They use separate connections,
// so that they cannot delay a handover.

const (
	maxReportedClients = 1024                  // limits the descriptions in one report
	clientReportDelay  = 50 * time.Millisecond // is the minimum time between reports to a member
	clientReportLimit  = 30 * time.Second      // limits the wait for the response to a report
)

// clientReport carries descriptions to another member.
type clientReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Sender   string
	First    bool // the sender may have restarted, and requests the recipient's descriptions
	Clients  []sharedClient
}

// shareClients runs shareWith for each other member, until ctx is canceled.
func (n *Network) shareClients(ctx context.Context, m *Manager) {
	tick := align.NewTicker(reportInterval)
	defer tick.Stop()
	senders, pruned := make(map[endpoint]context.CancelFunc), time.Now()
	for {
		members := n.members()
		for to, stop := range senders {
			if !slices.ContainsFunc(members, to.is) {
				stop()
				delete(senders, to)
			}
		}
		for _, x := range members {
			if to := (endpoint{x.Name, x.Addr}); x.Name != n.self && senders[to] == nil {
				sending, stop := context.WithCancel(ctx)
				senders[to] = stop
				n.work.Go(func() { n.shareWith(sending, m, to) })
			}
		}
		if time.Since(pruned) >= clientRetention {
			m.pruneClients()
			pruned = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// is reports whether x is listed at the endpoint.
func (e endpoint) is(x Member) bool { return e == endpoint{x.Name, x.Addr} }

// shareWith sends descriptions to one member until ctx is canceled.
func (n *Network) shareWith(ctx context.Context, m *Manager, to endpoint) {
	b := m.clients.subscribe(to.name)
	defer m.clients.unsubscribe(to.name, b)
	client := n.dial(to)
	defer func() { client.Close() }()
	for first := true; ctx.Err() == nil; {
		ids, all := m.clients.take(b, maxReportedClients)
		if all {
			m.clients.requeue(b, m.sessionsToShare(to.name))
		}
		report := clientReport{Sender: n.self, First: first, Clients: m.describe(ids, n.self)}
		switch {
		case first || len(report.Clients) > 0:
		case all || len(ids) > 0:
			continue
		default:
			select {
			case <-b.wake:
			case <-ctx.Done():
			}
			continue
		}
		if err := sendClients(ctx, client, &report); err != nil {
			n.log.Debug("failed to send the descriptions of clients to a member; will retry",
				"member", to.name, "err", err)
			m.clients.requeue(b, ids)
			client.Close() // abandons a call that has timed out
			n.awaitRetry(ctx, to)
			client = n.dial(to)
			continue
		}
		first = false
		_ = retry.Sleep(ctx, clientReportDelay) // the loop checks ctx
	}
}

// awaitRetry waits for at least reportInterval, and until the member is alive or ctx is canceled.
func (n *Network) awaitRetry(ctx context.Context, to endpoint) {
	alive := func(x Member) bool { return to.is(x) && x.Alive }
	for retry.Sleep(ctx, reportInterval) == nil && !slices.ContainsFunc(n.members(), alive) {
	}
}

// sendClients sends a report, and returns an error if it must be sent again. A rejection is final,
// because the member would reject the same report again.
func sendClients(ctx context.Context, client *peernet.Client, r *clientReport) error {
	body, err := wire.Marshal(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, clientReportLimit)
	defer cancel()
	_, err = client.Call(ctx, methodReportClients, body)
	if _, rejected := errors.AsType[*peernet.RemoteError](err); rejected {
		return nil
	}
	return err
}

// handleClientReport returns the handler for the reports that sendClients sends.
func handleClientReport(m *Manager) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		var r clientReport
		if err := wire.Unmarshal(body, &r); err != nil {
			return nil, fmt.Errorf("malformed descriptions of clients: %w", err)
		}
		for _, c := range r.Clients[:min(len(r.Clients), maxReportedClients)] {
			if state, _ := m.cfg.Replicated.SessionState(c.Session); state != Ended {
				m.clients.store(c)
			}
		}
		if r.First {
			m.clients.resendAll(r.Sender)
		}
		return nil, nil
	}
}

// sessionsToShare returns the sessions whose descriptions a restarted member needs from this one.
func (m *Manager) sessionsToShare(member string) []tiers.SessionID {
	ids := m.clients.find(func(r *receivedClient) bool { return r.Host == member })
	m.each(func(s *session) {
		if s.since != 0 {
			ids = append(ids, s.id)
		}
	})
	return ids
}

// describe returns the current descriptions of the sessions that have one. self is the name of this
// member.
func (m *Manager) describe(ids []tiers.SessionID, self string) (list []sharedClient) {
	for _, id := range ids {
		c, found := m.clients.load(id)
		m.mu.Lock()
		if s := m.sessions[id]; s != nil && s.since != 0 && s.client != nil {
			c, found = sharedClient{Session: id, Host: self, Since: s.since}, true
			c.Description, _ = s.client.Get()
		}
		m.mu.Unlock()
		if found {
			list = append(list, c)
		}
	}
	return list
}
