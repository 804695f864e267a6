package sessionorder

// removal describes the events that a removed watch may still deliver; see "Ordering details"
// in docs/reference/zookeeper-protocol.md.
//
// A server matches a change against the watches under a lock, and notifies the watchers without it.
// If removeWatches runs in between, its response precedes the event. Changes are delivered one at a
// time, so only the next write with an undelivered event can be affected. That write must have been
// sent before the response arrived, and must not be a later request of the same connection. Its
// events are optional, but follow the other rules: each arrives at most once, and before any
// response that shows the change.
//
// For example, a client watches /a, and another client sets it twice. The response to removeWatches
// may be followed by the event of the first write, but not by that of the second.
type removal struct {
	last int // the last position that the watch can have matched
	// restored is set for a restored watch, which reports any change that it has missed since the
	// given span, regardless of other events.
	restored bool
	since    span
}

// removeWatches applies the response m to a removeWatches request, which the server can have
// executed at the current cursors, and no later than at the position limit.
func (s *sequence) removeWatches(m message, limit int) {
	path := m.request.watches[0].path
	s.assumeUnordered(func(w watch) bool { return w.path == path && w.oneShot() })
	for w, since := range s.restored {
		if w.path == path {
			s.removed[w] = removal{last: limit, restored: true, since: since}
			delete(s.restored, w)
		}
	}
	for _, set := range []watchSet{s.watches, s.pending} {
		for w := range set {
			if w.path == path {
				s.removed[w] = removal{last: s.cursors[len(s.cursors)-1].position}
			}
		}
		set.update(m)
	}
	for i, c := range s.cursors {
		for bit, e := range s.t.writes[c.position].events {
			if !s.watches.covers(e) && s.matchedBeforeRemoval(e, c.position) {
				s.cursors[i].optional |= c.unsent & (1 << bit)
			}
		}
	}
}

// matchedBeforeRemoval reports whether a removed watch can have matched the event e of the write at
// the given position.
func (s *sequence) matchedBeforeRemoval(e event, position int) bool {
	for w, r := range s.removed {
		if !r.restored && position <= r.last && (watchSet{w: true}).covers(e) {
			return true
		}
	}
	return false
}

// missedBeforeRemoval reports whether e can be the event of a restored watch that was removed.
func (s *sequence) missedBeforeRemoval(e event) bool {
	r := s.removed[e.oneShotWatch()]
	return r.restored && s.missedWhileDisconnected(e, r.since, r.last)
}

// expireRemovals disallows the late events for the changes that the current response has shown.
func (s *sequence) expireRemovals() {
	shown := s.cursors[0].position
	for w, r := range s.removed {
		if r.last <= shown {
			delete(s.removed, w)
		} else {
			r.since.low = max(r.since.low, shown)
			s.removed[w] = r
		}
	}
}
