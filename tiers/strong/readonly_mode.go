package strong

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// readOnlyMode tracks whether this member is in read-only mode. The member enters that mode when no
// ReadIndex round has confirmed a leader with a quorum for Config.ReadOnlyAfter, or when it lags
// (see lagMonitor). readRounds.stayFresh starts several rounds per second, on leaders and followers
// alike.
//
// The member leaves the mode once it has applied the index of a successful round and does not lag.
// At that point writes can reach a leader, and linearizable reads have no backlog to wait for. A
// quarantined member never leaves it, even if a round that was in flight succeeds. The mode only
// determines which reads may be served without a quorum; it never affects replicated state.
type readOnlyMode struct {
	*engine
	tree   *tree.Tree
	placed *placedReads
	ended  func() // called when read-only mode ends

	readOnly atomic.Bool // written under mu

	mu             sync.Mutex
	roundConfirmed bool // a round succeeded since run's last tick; guarded by mu
	// since is when this member last confirmed a quorum before entering read-only mode. It is zero
	// outside that mode, and is guarded by mu.
	since   time.Time
	changed chan struct{} // closed and replaced when readOnly changes; guarded by mu

	// leaderless is when this member was first seen to have no leader, or nil if it has one.
	leaderless atomic.Pointer[time.Time]
}

func newMode(e *engine, t *tree.Tree, p *placedReads, ended func()) *readOnlyMode {
	m := &readOnlyMode{engine: e, tree: t, placed: p, ended: ended, changed: make(chan struct{})}
	m.leaderless.Store(new(time.Now()))
	return m
}

// confirmed records that a ReadIndex round has confirmed a quorum and the given commit index.
func (m *readOnlyMode) confirmed(index uint64) {
	m.lag.confirmed.Store(index)
	m.quorumConfirmed()
	m.mu.Lock()
	m.roundConfirmed = true
	m.mu.Unlock()
}

func (m *readOnlyMode) takeConfirmed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.roundConfirmed
	m.roundConfirmed = false
	return was
}

// begin enters read-only mode and reports whether the mode changed. The caller decides without mu,
// so begin does nothing if the member has recovered meanwhile.
func (m *readOnlyMode) begin(since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.hasRecovered() || m.readOnly.Load() {
		return false
	}
	m.change(true, since)
	return true
}

// hasRecovered reports whether a ReadIndex round since run's last tick has removed the reason to
// enter read-only mode. A round only proves contact with a quorum. That does not help a member that
// lags, whose reads would still wait, or one that is quarantined, whose replica is wrong. The
// caller must hold m.mu.
func (m *readOnlyMode) hasRecovered() bool {
	if !m.roundConfirmed {
		return false
	}
	lagging, quarantined := m.lag.lagging.Load(), m.diverged() != nil
	return !lagging && !quarantined
}

// end leaves read-only mode and reports whether the mode changed.
func (m *readOnlyMode) end() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.readOnly.Load() || m.diverged() != nil {
		return false
	}
	m.change(false, time.Time{})
	return true
}

// change sets the mode and wakes the goroutines that wait for a change. The caller must hold m.mu.
func (m *readOnlyMode) change(readOnly bool, since time.Time) {
	m.readOnly.Store(readOnly)
	m.since = since
	close(m.changed)
	m.changed = make(chan struct{})
}

// silentSince returns when this member lost contact with a quorum, or zero if it is not in
// read-only mode.
func (m *readOnlyMode) silentSince() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.since
}

// silenceTimer measures the time since a quorum was last confirmed. It excludes time during which
// this process was paused and could not receive messages.
type silenceTimer struct {
	every time.Duration // expected time between two ticks
	last  time.Time     // time of the last tick
	sum   time.Duration
}

// tick returns the time since a quorum was last confirmed. It must be called at the timer's fixed
// interval, with whether there was a confirmation since the previous call.
func (s *silenceTimer) tick(now time.Time, contacted bool) time.Duration {
	s.sum += min(now.Sub(s.last), 2*s.every)
	s.last = now
	if contacted {
		s.sum = 0
	}
	return s.sum
}

// run enters read-only mode whenever no quorum has been confirmed for Config.ReadOnlyAfter or the
// member lags. It returns when ctx is canceled.
func (m *readOnlyMode) run(ctx context.Context) {
	s := silenceTimer{every: min(m.cfg.ReadOnlyAfter/10, m.cfg.Patience/10), last: time.Now()}
	for range align.Ticks(ctx, s.every) {
		now := time.Now()
		confirmed := m.takeConfirmed()
		lagging := m.lag.check(confirmed, m.disk.Unfit() != nil)
		// A member that has not caught up since its start cannot state the age of its replica, so
		// it stays out of read-only mode, and its silence is not timed yet. See savedState.
		_, hasCaughtUp := m.placed.fresh.age()
		silent := s.tick(now, confirmed || !hasCaughtUp)
		lostQuorum := silent >= m.extended(m.cfg.ReadOnlyAfter)
		due := hasCaughtUp && (lagging || lostQuorum)

		if due && m.begin(now.Add(-silent)) {
			msg := "entering read-only mode: cannot reach a quorum"
			if !lostQuorum {
				msg = "entering read-only mode: this member is lagging behind the quorum"
			}
			m.log.Warn(msg, "for", m.lag.staleness().Round(time.Millisecond),
				"why", m.unavailable(), "zxid", m.tree.Zxid())
			m.releaseLocal()
		}
	}
}

// caughtUp leaves read-only mode. It is called when this member has applied the index of a
// ReadIndex round.
func (m *readOnlyMode) caughtUp() {
	lagging := m.lag.advanced()
	if !lagging && m.readOnly.Load() && m.end() { // checks readOnly first to avoid the lock
		m.log.Info(
			"leaving read-only mode: quorum restored and this member has caught up",
			"zxid", m.tree.Zxid(),
		)
		m.ended()
	}
}

// releaseLocal is called in read-only mode. It serves the reads that accept stale data
// (Query.Local) and are still waiting for a quorum, using the local tree.
func (m *readOnlyMode) releaseLocal() {
	for _, f := range m.placed.outbox.Locals() {
		if err := m.checkLocal(&f.Query); err != nil {
			if m.placed.outbox.Take(f) {
				f.Pending.Complete(tiers.Receipt{Zxid: m.tree.Zxid()}, err)
			}
			continue
		}
		m.placed.outbox.Show(f)
		m.placed.run([]*order.Read{f})
	}
}

// checkLocal returns an error if q, which has Local set, cannot be served in read-only mode because
// it needs newer state than this member has.
func (m *readOnlyMode) checkLocal(q *tiers.Query) error {
	err := m.checkApplied(q.AtLeast)
	if q.Fresh {
		err = m.unavailable()
	}
	if err != nil {
		return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return nil
}

// checkApplied returns ErrUnavailable unless this member has applied zxid z.
func (m *readOnlyMode) checkApplied(z tiers.Zxid) error {
	if applied := m.tree.Zxid(); z > applied {
		return fmt.Errorf("%w: this member has applied zxid %v, but the request needs zxid %v",
			m.unavailable(), applied, z)
	}
	return nil
}

// changes returns a channel that is closed when the member next enters or leaves read-only mode.
func (m *readOnlyMode) changes() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// waitZxid waits until the applied zxid reaches z, ctx is canceled or the tier is closed. If local
// is true, it also fails in read-only mode, in which the member cannot catch up.
func (m *readOnlyMode) waitZxid(
	ctx context.Context, applied *watermark, z tiers.Zxid, local bool,
) error {
	if applied.load() >= uint64(z) {
		return nil
	}
	reached := applied.reached(uint64(z))
	defer applied.abandon(reached)
	var modeChanged <-chan struct{}
	for {
		if local {
			modeChanged = m.changes()
			if m.readOnly.Load() {
				return m.checkApplied(z)
			}
		}
		select {
		case <-reached:
			return nil
		case <-modeChanged:
		case <-m.engine.ended:
			return errClosed
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
}

// checkAvailable lets requests fail fast. It returns ErrUnavailable if this member was removed from
// the cluster, or has had no leader or no quorum for at least Config.Patience.
func (m *readOnlyMode) checkAvailable(now time.Time) error {
	if m.removed.Load() {
		return m.unavailable()
	}
	var since time.Time
	switch first, hasLeader := m.leaderless.Load(), m.epoch().leader != ""; {
	case hasLeader && first != nil:
		m.resetLeaderless()
	case first != nil:
		since = *first
	case !hasLeader:
		m.leaderless.CompareAndSwap(nil, new(now))
	}
	if m.readOnly.Load() {
		since = m.silentSince()
	}
	if !since.IsZero() && now.Sub(since) >= m.cfg.Patience {
		return m.unavailable()
	}
	return nil
}

// resetLeaderless records that a leader was reachable, so that checkAvailable times the next outage
// from its beginning.
func (m *readOnlyMode) resetLeaderless() { m.leaderless.Store(nil) }
