package sessions

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// A session's home is the member that opened it. When no responding member holds an unregistered
// session, the attaching member uses the home's record of where the session moved. The home loses
// that record when it restarts, and prunes it after twice the maximum session timeout. Each member
// therefore periodically reports the sessions that it hosts to their homes. Otherwise a home that
// had pruned the record would report the session as ended, and its client could not resume it after
// the current host stopped.

const (
	// reportInterval is how often a member reports the sessions that failed over to it to the
	// members that opened them, if the set has changed. An unchanged set is resent every
	// reportRepeatInterval, because the recipient may have restarted.
	reportInterval       = time.Second
	reportRepeatInterval = 5 * time.Second
)

// hostedReport lists the sessions that have failed over to the member named Keeper, and whose
// location the replicated tree does not record.
type hostedReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Keeper   string
	Sessions []tiers.SessionID
}

// runReports periodically reports the sessions that this member hosts to the members that opened
// them, until ctx is canceled.
func (n *Network) runReports(ctx context.Context, m *Manager) {
	var reported []tiers.SessionID
	var last time.Time
	for now := range align.Ticks(ctx, reportInterval) {
		n.closeDeparted()
		guests := m.Guests()
		if len(guests) == 0 ||
			slices.Equal(guests, reported) && now.Sub(last) < reportRepeatInterval {
			continue
		}
		reported, last = guests, now
		n.reportToHomes(reported)
	}
}

// Farewell reports the hosted sessions to the members that opened them one last time before
// shutdown. It waits until those members have responded or ctx is done.
func (n *Network) Farewell(ctx context.Context, m *Manager) {
	select {
	case <-n.reportToHomes(m.Guests()):
	case <-ctx.Done():
	}
}

// reportToHomes tells the member that opened each of the given sessions that this member now hosts
// it. The returned channel is closed when all reports have completed or failed.
func (n *Network) reportToHomes(guests []tiers.SessionID) <-chan struct{} {
	homes := make(map[string][]tiers.SessionID)
	for _, id := range guests {
		number, _ := id.Home()
		if name, known := n.nameOf(number); known && name != n.self {
			homes[name] = append(homes[name], id)
		}
	}
	members := slices.DeleteFunc(n.members(),
		func(x Member) bool { return !x.Alive || len(homes[x.Name]) == 0 })
	all := make(chan struct{})
	if len(members) == 0 {
		close(all)
		return all
	}
	var left atomic.Int32
	left.Store(int32(len(members)))
	for _, x := range members {
		n.sendReport(x, homes[x.Name], func() {
			if left.Add(-1) == 0 {
				close(all)
			}
		})
	}
	return all
}

// sendReport reports to member x that this member hosts the sessions in ids. It calls done when the
// call completes or fails.
func (n *Network) sendReport(x Member, ids []tiers.SessionID, done func()) {
	body, err := wire.Marshal(&hostedReport{Keeper: n.self, Sessions: ids})
	if err != nil {
		n.log.Error("failed to encode the report of hosted sessions", "err", err)
		done()
		return
	}
	n.client(x).Go(methodReportHosted, body, func(_ []byte, err error) {
		defer done()
		if err != nil && !errors.Is(err, peernet.ErrClientClosed) {
			n.log.Debug("failed to report hosted sessions to the member that opened them",
				"member", x.Name, "err", err)
		}
	})
}

// handleHostedReport returns the handler for the reports that sendReport sends.
func handleHostedReport(m *Manager) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		var k hostedReport
		if err := wire.Unmarshal(body, &k); err != nil {
			return nil, fmt.Errorf("malformed report of hosted sessions: %w", err)
		}
		m.recordHost(k.Keeper, k.Sessions)
		return nil, nil
	}
}

// recordHost records that the member named keeper hosts the given sessions. Sessions in this
// member's own table are skipped.
func (m *Manager) recordHost(keeper string, ids []tiers.SessionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for _, id := range ids {
		if m.closed || m.sessions[id] != nil {
			continue
		}
		m.moved[id] = forwardingRecord{to: keeper, at: now, reported: true}
	}
}
