package zkcompat

import (
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// eventDelay postpones the watch events that would prompt a rate-limited client to make a throttled
// read. The client then reads less often, and its other requests do not queue behind such reads.
// output.mu guards it.
//
// Delayed events stay in output.events, for at most as long as a request may be throttled. As
// always, an event is sent earlier if a reply would otherwise overtake it.
type eventDelay struct {
	pass  *gate.Pass
	until time.Time   // when the delayed events are released
	timer *time.Timer // nil until an event is first delayed
	// queued holds the type of the latest delayed event for each subject, so that duplicates can be
	// dropped. It is reset whenever events are sent.
	queued map[eventSubject]tiers.EventType
}

// eventSubject identifies what a watch event is about: either the data or the children of a znode.
type eventSubject struct {
	path     string
	children bool
}

// eventDelay returns the connection's event-delay state, or nil if the connection is not
// rate-limited. Callers hold mu.
func (o *output) eventDelay() *eventDelay {
	if o.conn.throttle == nil || o.conn.throttle.events.pass == nil {
		return nil
	}
	return &o.conn.throttle.events
}

// delayEvent decides whether ev is delayed. It returns true if ev can be dropped, because an
// identical event is already queued and no reply can come between the two. Callers hold mu.
func (o *output) delayEvent(ev *tiers.Event) (queued bool) {
	l := o.eventDelay()
	if l == nil {
		return false
	}
	now, d := time.Now(), time.Duration(0)
	if o.events.bytes < maxEventBytes/2 {
		d = min(l.readDelay(o.conn.srv.host.Gate, ev, now),
			o.conn.lease.Load().Timeout/maxDelayDivisor)
	}
	waits := l.until.After(now)
	switch {
	case d <= 0, !o.events.empty() && !waits: // sending ev releases all earlier events too
		l.until, l.queued = time.Time{}, nil
		return false
	case o.events.empty():
		l.until, l.queued = now.Add(d), nil
		l.scheduleFlush(o, d)
	}
	if l.queued == nil {
		l.queued = make(map[eventSubject]tiers.EventType)
	}
	about := eventSubject{ev.Path, ev.Type == tiers.NodeChildrenChanged}
	// Drop a duplicate only if no reply is pending. A pending reply may reflect a state between the
	// two events, in which case the client needs both.
	if len(o.slots) == 0 && l.queued[about] == ev.Type {
		return true
	}
	l.queued[about] = ev.Type
	if ev.Type == tiers.NodeDeleted {
		delete(l.queued, eventSubject{ev.Path, true})
	}
	return false
}

// readDelay returns how long the rate limits would delay the read that a client typically makes in
// response to ev.
func (l *eventDelay) readDelay(g *gate.Gate, ev *tiers.Event, now time.Time) time.Duration {
	r := gate.Request{Op: jute.OpGetData, Path: ev.Path}
	if ev.Type == tiers.NodeChildrenChanged {
		r.Op = jute.OpGetChildren2
	}
	return l.pass.Ahead(g, &r, now)
}

// scheduleFlush arranges for the delayed events to be sent after d.
func (l *eventDelay) scheduleFlush(o *output, d time.Duration) {
	if l.timer != nil {
		l.timer.Reset(d)
		return
	}
	l.timer = time.AfterFunc(d, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.scheduleWriter()
	})
}

// eventsDelayed reports whether watch events are currently being delayed by a rate limit. Callers
// hold mu.
func (o *output) eventsDelayed() bool {
	l := o.eventDelay()
	return l != nil && !o.leaving && l.until.After(time.Now())
}

// resetCoalescing forgets which watch events are being delayed, once some of them have been sent.
// Later identical events are then no longer dropped as duplicates. Callers hold mu.
func (o *output) resetCoalescing() {
	if l := o.eventDelay(); l != nil {
		l.queued = nil
	}
}
