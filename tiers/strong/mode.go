package strong

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// mode is whether this member is in read-only mode: for Config.ReadOnlyAfter no read round has
// shown it that a leader with a majority is there. readRounds.stayFresh sees to it that there is a
// round several times a second, whichever member leads.
//
// It begins by silence and ends by the first round whose index is applied here: then writes find a
// leader, and a linearizable read has no past to catch up with. It says what may be answered
// without the majority: nothing is decided by it.
type readOnlyMode struct {
	*engine
	tree   *tree.Tree
	placed *placedReads
	ended  func() // is told when read-only mode ends

	readOnly atomic.Bool // written under mu

	mu             sync.Mutex
	roundConfirmed bool // a read round was confirmed since the last tick of run; guarded by mu
	// When the silence of the present mode began; zero: there is none. Guarded by mu.
	since   time.Time
	changed chan struct{} // closed, and replaced, when readOnly changes; guarded by mu
	// Since when there has been no leader; zero: there is one. Guarded by mu.
	leaderless time.Time
}

func newMode(e *engine, t *tree.Tree, p *placedReads, ended func()) *readOnlyMode {
	return &readOnlyMode{
		engine: e, tree: t, placed: p, ended: ended,
		changed: make(chan struct{}), leaderless: time.Now(),
	}
}

// confirmed notes a read round.
func (m *readOnlyMode) confirmed() {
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

// begin begins read-only mode and reports whether that is a change. Nothing begins when a round was
// confirmed meanwhile.
func (m *readOnlyMode) begin(since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.roundConfirmed || m.readOnly.Load() {
		return false
	}
	m.change(true, since)
	return true
}

// end ends read-only mode and reports whether that is a change.
func (m *readOnlyMode) end() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.readOnly.Load() {
		return false
	}
	m.change(false, time.Time{})
	return true
}

// change is for callers that hold mu.
func (m *readOnlyMode) change(readOnly bool, since time.Time) {
	m.readOnly.Store(readOnly)
	m.since = since
	close(m.changed)
	m.changed = make(chan struct{})
}

// silent returns since when there has been silence, in read-only mode; else zero.
func (m *readOnlyMode) silentSince() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.since
}

// quiet measures for how long nothing was heard. Time in which this process did not run, and could
// not hear, does not count.
type silenceTimer struct {
	every time.Duration // between two ticks
	last  time.Time     // the last tick
	sum   time.Duration
}

// tick is to be called every s.every; heard tells whether there was something since the last call.
func (s *silenceTimer) tick(now time.Time, heard bool) time.Duration {
	s.sum += min(now.Sub(s.last), 2*s.every)
	s.last = now
	if heard {
		s.sum = 0
	}
	return s.sum
}

// run begins the mode, until ctx ends.
func (m *readOnlyMode) run(ctx context.Context) {
	s := silenceTimer{every: m.cfg.ReadOnlyAfter / 8, last: time.Now()}
	tick := time.NewTicker(s.every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := time.Now()
		silent := s.tick(now, m.takeConfirmed() || m.placed.fresh.at.Load() == nil)
		if silent >= m.cfg.ReadOnlyAfter && m.begin(now.Add(-silent)) {
			m.log.Warn(
				"read-only mode begins: no majority could be confirmed", "for",
				silent.Round(time.Millisecond), "why", m.unavailable(), "zxid", m.tree.Zxid(),
			)
			m.releaseLocal()
		}
	}
}

// caughtUp ends the mode: the index of a read round is applied here.
func (m *readOnlyMode) caughtUp() {
	if m.readOnly.Load() && m.end() {
		m.log.Info(
			"read-only mode ends: a majority is back, and this member has caught up",
			"zxid", m.tree.Zxid(),
		)
		m.ended()
	}
}

// releaseLocal answers the reads with Local that still wait for a read round.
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

// beyondLocal returns why q, with Local, can't be answered in read-only mode; nil: it can.
func (m *readOnlyMode) checkLocal(q *tiers.Query) error {
	switch {
	case q.Fresh:
		return &tiers.OpError{Op: "read", Path: q.Path, Err: m.unavailable()}
	case q.AtLeast > m.tree.Zxid():
		err := fmt.Errorf("%w: at %v, not %v", m.unavailable(), m.tree.Zxid(), q.AtLeast)
		return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return nil
}

// refuse returns an error at once when there has been no leader, or none with a majority, for
// longer than Config.Patience, or when this member does not belong to the cluster.
func (m *readOnlyMode) checkAvailable(now time.Time) error {
	if m.removed.Load() {
		return m.unavailable()
	}
	leader := m.epoch().leader
	m.mu.Lock()
	switch {
	case leader != "":
		m.leaderless = time.Time{}
	case m.leaderless.IsZero():
		m.leaderless = now
	}
	since := m.leaderless
	m.mu.Unlock()
	if m.readOnly.Load() {
		since = m.silentSince()
	}
	if !since.IsZero() && now.Sub(since) >= m.cfg.Patience {
		return m.unavailable()
	}
	return nil
}

// led notes that there was a leader: the next call of refuse may find it gone.
func (m *readOnlyMode) resetLeaderless() {
	m.mu.Lock()
	m.leaderless = time.Time{}
	m.mu.Unlock()
}
