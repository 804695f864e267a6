package lease

import "time"

// Instant is a reading of the holder's clocks. Go's monotonic clock stops while the machine is
// suspended, but the session's timeout keeps running in the cluster.
type Instant struct {
	Slept time.Duration // total time that the machine has been suspended; read it before Time
	Time  time.Time
}

// Holder follows the time until which one session is certain to be alive.
type Holder struct {
	timeout  time.Duration
	deadline time.Time     // the latest report other than Unknown
	slept    time.Duration // total sleep at the latest update
	woke     time.Time     // when sleep was last detected
	debt     time.Duration // sleep that counts against renewals sent before woke
}

// NewHolder returns a Holder that starts from the given deadline, which is zero for a new session.
func NewHolder(deadline time.Time, timeout, slept time.Duration) Holder {
	return Holder{timeout: timeout, deadline: deadline, slept: slept}
}

// update records a deadline that the session table reported and returns the deadline in force,
// reduced by any time that the machine has slept since the renewal. [Unknown] leaves the previous
// deadline in force.
func (h *Holder) update(reported time.Time, now Instant) time.Time {
	if !IsUnknown(reported) {
		h.deadline = reported
	}
	if now.Slept > h.slept {
		// Earlier sleep stops counting once no renewal from before it can still be in force.
		if h.renewedSinceWaking() || h.deadline.IsZero() && now.Time.Sub(h.woke) > h.timeout {
			h.debt = 0
		}
		h.debt += now.Slept - h.slept
		h.slept, h.woke = now.Slept, now.Time
	}
	if h.deadline.IsZero() || IsUnknown(h.deadline) || h.renewedSinceWaking() {
		return h.deadline
	}
	return h.deadline.Add(-h.debt)
}

func (h *Holder) renewedSinceWaking() bool { return h.deadline.Add(-h.timeout).After(h.woke) }

// Standing is the state of a Go session's lease. It is zero if the session needs no lease.
type Standing struct {
	Renewed time.Time // when the last confirmed heartbeat was sent
	Until   time.Time // when the session must end unless it is renewed
	Late    bool      // the next renewal is overdue
	Lapsed  bool      // Until has passed
}

// Standing records a reported deadline and returns the state of the lease. If the application still
// holds a lock whose znode was deleted, the previous deadline stays in force.
func (h *Holder) Standing(reported time.Time, holdsLock bool, now Instant) Standing {
	if reported.IsZero() && holdsLock {
		reported = Unknown()
	}
	deadline := h.update(reported, now)
	if deadline.IsZero() {
		return Standing{}
	}
	renewed, until := deadline.Add(-h.timeout), deadline.Add(-Margin(h.timeout))
	return Standing{renewed, until, now.Time.Sub(renewed) > h.timeout/3, !now.Time.Before(until)}
}

// Gate decides whether a server may send to a ZooKeeper client. A client considers itself connected
// for two thirds of the session timeout after any frame that it receives, and the server may be
// paused or partitioned before it can close the connection. The gate is therefore closed while less
// than that remains of the lease.
type Gate struct {
	Holder
	// ReadOnly is set by the caller if it admits a client in read-only mode, and cleared once a
	// quorum confirms the session. Such a client knows that its session may have expired, so the
	// server keeps sending to it.
	ReadOnly bool
	overdue  time.Time // when the closed gate first blocked output; otherwise zero
}

// Update records a reported deadline. It returns the deadline in force and whether the gate is
// open.
func (g *Gate) Update(reported time.Time, now Instant) (deadline time.Time, open bool) {
	deadline = g.update(reported, now)
	if open = deadline.IsZero() || deadline.Sub(now.Time) >= g.timeout*2/3; open {
		g.ReadOnly, g.overdue = false, time.Time{}
	}
	return deadline, open
}

// Block records that the closed gate has blocked output, and reports whether that is the first time
// since it closed.
func (g *Gate) Block(now time.Time) (first bool) {
	if first = g.overdue.IsZero(); first {
		g.overdue = now
	}
	return first
}

// Cutoff returns when a blocked connection must close. That is normally a safety margin before the
// deadline. If output was first blocked within that margin, because the client was idle, the server
// waits for the renewal until the deadline itself.
func (g *Gate) Cutoff(deadline time.Time) time.Time {
	if early := deadline.Add(-Margin(g.timeout)); g.overdue.Before(early) {
		return early
	}
	return deadline
}
