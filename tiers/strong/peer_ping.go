package strong

import (
	"slices"
	"time"
)

const (
	// pingInterval is the time between two measurements of a link. It is also how long a member may
	// take to respond before it counts as unreachable.
	pingInterval = 3 * time.Second
	// pingSamples is the number of round trips that are kept for each link.
	pingSamples = 3
)

// link holds the results of this member's pings to a peer, for placement and the status. A voter
// pings all members, and a non-voter pings the voters.
type link struct {
	sent      time.Time       // when the ping in flight was sent, or zero if there is none
	connected bool            // the previous ping succeeded, so the next one needs no dial
	samples   []time.Duration // the latest round trips, oldest first; replaced, never modified
	// unloaded is the shortest of the samples, but does not rise while this member replicates so
	// much that its own messages may be queuing.
	unloaded time.Duration
}

func (l *link) shortest() time.Duration { return slices.Min(l.samples) }

func (l *link) median() time.Duration {
	return slices.Sorted(slices.Values(l.samples))[len(l.samples)/2]
}

func (l *link) withoutLoad() time.Duration { return l.unloaded }

func (l *link) observe(rtt time.Duration, loaded bool) {
	first := len(l.samples) == 0
	l.samples = slices.Concat(l.samples[max(0, len(l.samples)-pingSamples+1):], []time.Duration{rtt})
	if loaded && !first {
		l.unloaded = min(l.unloaded, rtt)
	} else {
		l.unloaded = l.shortest()
	}
}

// pingPeers pings each member that has no ping in flight, and does not wait for the responses. It
// also deletes the records of previous members. loaded reports whether replication may be delaying
// the pings.
func (e *engine) pingPeers(loaded bool) {
	_, votes := e.voters()
	pinged := make(map[string]bool) // has all members
	for _, s := range serversOf(e.configuration()) {
		pinged[s.Name] = s.Name != e.cfg.Name && (votes || s.Voter) && !e.removed.Load()
	}
	e.view.retain(func(name string, p *peer) bool {
		ping, isMember := pinged[name]
		if !ping {
			p.link = link{}
		}
		return isMember || e.follows(p)
	})
	for name, due := range pinged {
		e.view.update(name, func(p *peer) {
			if due = due && p.link.sent.IsZero(); due {
				p.link.sent = time.Now()
			}
		})
		if due {
			e.ping(name, loaded)
		}
	}
}

// ping sends the ping that link.sent records. The first ping on a connection includes the dial, so
// it is repeated instead of being counted.
func (e *engine) ping(name string, loaded bool) {
	e.peers.Get(name).Go(methodTerm, nil, func(_ []byte, err error) {
		repeat := false
		e.view.update(name, func(p *peer) {
			switch l := &p.link; {
			case l.sent.IsZero(): // the link was reset meanwhile
			case err != nil:
				l.sent, l.connected = time.Time{}, false
			case !l.connected:
				l.sent, l.connected, repeat = time.Now(), true, true
			default:
				l.observe(time.Since(l.sent), loaded)
				l.sent = time.Time{}
			}
		})
		if repeat { // on another goroutine, because a call can block the connection's reader
			e.work.Go(func() { e.ping(name, loaded) })
		}
	})
}

// pingTimes returns the given statistic for each reachable member.
func (e *engine) pingTimes(statistic func(*link) time.Duration) roundTrips {
	return collect(&e.view, func(p *peer) (time.Duration, bool) {
		l := &p.link
		overdue := !l.sent.IsZero() && time.Since(l.sent) > pingInterval*9/10 // ticks have jitter
		if l.connected && len(l.samples) > 0 && !overdue {
			return statistic(l), true
		}
		return 0, false
	})
}
