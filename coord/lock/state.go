package lock

import (
	"context"
	"iter"
	"time"
)

// Phase is the status of an acquired lock from its holder's point of view.
type Phase uint8

const (
	// Safe means that a quorum has recently acknowledged a renewal of the holder's session.
	Safe Phase = iota
	// InJeopardy means that session renewals are late. The lock is still held, and no other
	// contender can acquire it before State.Until.
	InJeopardy
	// Lost means that the lock ended without a call to Release. State.Lost holds the reason.
	Lost
	// Released means that the holder called Release.
	Released
)

func (p Phase) String() string {
	switch p {
	case Safe:
		return "safe"
	case InJeopardy:
		return "in jeopardy"
	case Lost:
		return "lost"
	case Released:
		return "released"
	}
	return "unknown phase"
}

// State is a snapshot of the status of an acquired lock. Its times come from the local clock and
// include a monotonic reading.
type State struct {
	Phase Phase
	// Since is when the current phase began.
	Since time.Time
	// Renewed is the send time of the last session renewal that a quorum acknowledged, or zero if
	// the session does not report it.
	Renewed time.Time
	// Until is when Held.Context will be canceled unless another session renewal is acknowledged.
	// It is earlier if an option such as [YieldAfter] or the expiry of a lease would end the lock
	// first. It is zero if the deadline is unknown, and once the lock is Lost or Released.
	Until time.Time
	// Lost describes why the lock was lost. It is nil unless Phase is Lost.
	Lost *LostError
}

// State returns the current status of the lock. It checks the deadlines itself, so the result is
// accurate even directly after a process pause, when the timers that cancel Context may not have
// fired yet.
func (h *Held) State() State {
	c := h.claim
	standing := c.session.Standing() // call before locking mu: it may end the claim
	c.checkTerm()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := State{Phase: c.phase, Since: c.since, Renewed: standing.Renewed, Until: standing.Until,
		Lost: c.lost}
	for _, at := range []*time.Time{&c.yieldsAt, c.termEnds.Load()} {
		if at != nil && !at.IsZero() && (s.Until.IsZero() || at.Before(s.Until)) {
			s.Until = *at
		}
	}
	if c.phase == Lost || c.phase == Released {
		s.Until = time.Time{}
	}
	return s
}

// Changed returns a channel that is closed when the lock's [Phase] next changes, for example from
// Safe to InJeopardy. It returns nil once the lock is Lost or Released.
func (h *Held) Changed() <-chan struct{} {
	h.claim.mu.Lock()
	defer h.claim.mu.Unlock()
	return h.claim.changed
}

// Watch yields the lock's current state and then its state after each change of [Phase], until the
// lock is Lost or Released or ctx is done. A slow consumer skips to the latest state.
func (h *Held) Watch(ctx context.Context) iter.Seq[State] {
	return func(yield func(State) bool) {
		for {
			changed := h.Changed()
			if !yield(h.State()) || changed == nil {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}
