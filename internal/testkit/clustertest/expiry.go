package clustertest

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// heldSession is a session that the application on a Machine has opened.
type heldSession struct {
	table  tiers.Sessions
	lease  tiers.Lease
	notify func(error) // notifies the holder that it has lost the session
}

// ExpireSessions reports tiers.ErrSessionExpired to the holders of the application's sessions, and
// then ends the sessions in the cluster. It waits for that until ctx is done.
func (m *Machine) ExpireSessions(ctx context.Context) {
	m.mu.Lock()
	held := slices.Collect(maps.Values(m.sessions))
	clear(m.sessions)
	m.mu.Unlock()
	var closes []*tiers.Pending
	for _, s := range held {
		s.notify(tiers.ErrSessionExpired)
		closes = append(closes, s.table.Close(ctx, s.lease))
	}
	for _, p := range closes {
		_, _ = p.Wait(ctx) // without a quorum, the session times out instead
	}
}

// InterceptSessions implements simhook.Interceptor.
func (m *Machine) InterceptSessions(table tiers.SafeSessions) tiers.SafeSessions {
	return &trackedSessions{table, m}
}

// trackedSessions records the application's sessions in its Machine.
type trackedSessions struct {
	tiers.SafeSessions
	machine *Machine
}

func (t *trackedSessions) Open(
	ctx context.Context, timeout time.Duration, notify func(error),
) (tiers.Lease, error) {
	lease, err := t.SafeSessions.Open(ctx, timeout, notify)
	if err == nil {
		t.machine.mu.Lock()
		defer t.machine.mu.Unlock()
		t.machine.sessions[lease.ID] = heldSession{t.SafeSessions, lease, notify}
	}
	return lease, err
}

// Close fails immediately after PowerOff, so that a crashed agent does not wait for a member.
func (t *trackedSessions) Close(ctx context.Context, lease tiers.Lease) *tiers.Pending {
	t.machine.mu.Lock()
	delete(t.machine.sessions, lease.ID)
	down := t.machine.down
	t.machine.mu.Unlock()
	if down {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrClosed)
	}
	return t.SafeSessions.Close(ctx, lease)
}
