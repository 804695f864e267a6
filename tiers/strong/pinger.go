package strong

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// pingInterval is the time between two measurements of a link. It is also how long a member may
	// take to respond before it counts as unreachable.
	pingInterval = 3 * time.Second
	// pingSamples is the number of round trips that are kept for each link.
	pingSamples = 3
)

// roundTrips maps the names of reachable members to their round-trip times.
type roundTrips map[string]time.Duration

// toQuorum returns how long the member that measured r takes to reach a quorum of the voters. It
// counts toward that quorum if it is a voter. ok is false if it reaches no quorum.
func (r roundTrips) toQuorum(from string, voters []string) (rtt time.Duration, ok bool) {
	var times []time.Duration
	for _, name := range voters {
		if d, reached := r[name]; reached || name == from {
			times = append(times, d)
		}
	}
	if len(times) <= len(voters)/2 {
		return 0, false
	}
	slices.Sort(times)
	return times[len(voters)/2], true
}

// pinger measures the round trips from this member to the others, for placement and the status.
// A voter pings all members, and a non-voter pings the voters. All releases answer these pings. It
// is safe for concurrent use.
type pinger struct {
	*engine

	mu    sync.Mutex
	links map[string]*link // by member; guarded by mu, as are the values
}

// link holds the measurements of one other member.
type link struct {
	sent      time.Time       // when the ping in flight was sent, or zero if there is none
	connected bool            // the previous ping succeeded, so the next one needs no dial
	samples   []time.Duration // the latest round trips, oldest first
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
	l.samples = append(l.samples, rtt)
	if len(l.samples) > pingSamples {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	if loaded && !first {
		l.unloaded = min(l.unloaded, rtt)
	} else {
		l.unloaded = l.shortest()
	}
}

// measure pings each member that has no ping in flight, and does not wait for the responses. loaded
// reports whether replication may be delaying the pings.
func (p *pinger) measure(loaded bool) {
	_, votes := p.voters()
	var names []string
	for _, s := range serversOf(p.configuration()) {
		if s.Name != p.cfg.Name && (votes || s.Voter) && !p.removed.Load() {
			names = append(names, s.Name)
		}
	}
	due := make(map[string]*link, len(names))
	p.mu.Lock()
	maps.DeleteFunc(p.links, func(name string, _ *link) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		if p.links[name] == nil {
			p.links[name] = new(link)
		}
		if l := p.links[name]; l.sent.IsZero() {
			l.sent, due[name] = time.Now(), l
		}
	}
	p.mu.Unlock()
	for name, l := range due {
		p.ping(name, l, loaded)
	}
}

// ping sends the ping that l.sent records. The first ping on a connection includes the dial, so it
// is repeated instead of being counted.
func (p *pinger) ping(name string, l *link, loaded bool) {
	p.peers.Get(name).Go(methodTerm, nil, func(_ []byte, err error) {
		p.mu.Lock()
		repeat := err == nil && !l.connected
		switch {
		case err != nil:
			l.sent, l.connected = time.Time{}, false
		case repeat:
			l.sent, l.connected = time.Now(), true
		default:
			l.observe(time.Since(l.sent), loaded)
			l.sent = time.Time{}
		}
		p.mu.Unlock()
		if repeat { // on another goroutine, because a call can block the connection's reader
			p.work.Go(func() { p.ping(name, l, loaded) })
		}
	})
}

// get returns the given statistic for each reachable member.
func (p *pinger) get(statistic func(*link) time.Duration) roundTrips {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := make(roundTrips, len(p.links))
	for name, l := range p.links {
		overdue := !l.sent.IsZero() && time.Since(l.sent) > pingInterval*9/10 // ticks have jitter
		if l.connected && len(l.samples) > 0 && !overdue {
			r[name] = statistic(l)
		}
	}
	return r
}
