package gate

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/jute"
)

// MostLimits bounds how many limits there are: each costs something for each request that may be
// meant.
const MostLimits = 100

// Gate has the limits of a member, and what they have held back. Its methods may be called
// concurrently. A nil Gate has no limits.
type Gate struct {
	mu sync.Mutex // held by Set
	// taking is held from the look at what the limits still allow until it is taken: else several
	// requests that come at once would have the same place.
	taking  sync.Mutex
	rules   atomic.Pointer[[]*meter]  // nil: there are none. Never changed, only replaced
	servers atomic.Pointer[[]*Census] // likewise
	host    atomic.Pointer[func() netip.Addr]
}

// Behind has limits for the address that host returns hold for all clients of this server, wherever
// they are: it is an agent, and others know them by its address. host must be quick.
func (g *Gate) Behind(host func() netip.Addr) { g.host.Store(&host) }

// at is the address that all clients share; invalid: none.
func (g *Gate) at() netip.Addr {
	if host := g.host.Load(); host != nil {
		return (*host)()
	}
	return netip.Addr{}
}

// New returns a Gate without limits.
func New() *Gate { return new(Gate) }

// Any tells whether there are limits. It takes a nanosecond.
func (g *Gate) Any() bool { return g != nil && g.rules.Load() != nil }

// Set replaces all limits. Those that stay as they are go on, with their counts. An error is that
// of the first limit that can't be; then nothing changes.
func (g *Gate) Set(all []Limit) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(all) > MostLimits {
		return fmt.Errorf("too many rate limits: got %d, the maximum is %d", len(all), MostLimits)
	}
	var old, rules []*meter
	if p := g.rules.Load(); p != nil {
		old = *p
	}
	for _, l := range all {
		if err := l.Complete(); err != nil {
			return fmt.Errorf("limit for %s: %w", l.Name(), err)
		}
		if i := slices.IndexFunc(old, func(m *meter) bool { return same(&m.limit, &l) }); i >= 0 {
			rules = append(rules, old[i])
		} else {
			rules = append(rules, g.newMeter(&l))
		}
	}
	if rules == nil {
		g.rules.Store(nil)
	} else {
		g.rules.Store(&rules)
	}
	for _, m := range old {
		if !slices.Contains(rules, m) {
			m.end()
		}
	}
	return nil
}

func same(a, b *Limit) bool {
	x, y := *a, *b
	x.Until, y.Until = time.Time{}, time.Time{}
	return x == y && a.Until.Equal(b.Until)
}

// Count is a limit with what it has held back here.
type Count struct {
	Limit
	// Held requests waited, for HeldFor together, since this process knows the limit.
	Held    int64
	HeldFor time.Duration
	Waiting int64  // requests that it holds back now
	Latest  string // the client that it held back last; empty: none
	// Present watches and sessions, if the limit is one of these.
	HasWatches, HasSessions int
}

// Counts returns the limits that hold now, in the order of Set.
func (g *Gate) Counts(now time.Time) (all []Count) {
	if !g.Any() {
		return nil
	}
	for _, m := range *g.rules.Load() {
		if !m.limit.Until.IsZero() && !now.Before(m.limit.Until) {
			continue
		}
		c := Count{Limit: m.limit, Held: m.held.Load(), HeldFor: time.Duration(m.heldFor.Load()),
			Waiting: m.waiting.Load()}
		if p := m.latest.Load(); p != nil {
			c.Latest = *p
		}
		if m.watches != nil {
			c.HasWatches = m.watches.recount(0)
		}
		if m.sessions != nil {
			c.HasSessions = m.sessions.recount(0)
		}
		all = append(all, c)
	}
	return all
}

// Client is who asks.
type Client struct {
	Address    netip.Addr
	Session    int64
	Identities []string // like digest:alice
	Tag        string
}

// Name is how the client is told apart from others: by its session, if it has one, and address.
func (c *Client) Name() string {
	if c.Session == 0 {
		return c.Address.String()
	}
	return sessionName(c.Session) + " at " + c.Address.String()
}

// Request is what it asks. With the Op [jute.OpCreateSession] it has no session yet, and is held
// back by limits of sessions alone.
type Request struct {
	Op    jute.Opcode
	Path  string
	Bytes int
	Arms  bool // a watch that the client does not have yet
}

// Pass knows which limits may concern one client. It has one user at a time.
type Pass struct {
	client Client
	of     *[]*meter  // the limits that mine was chosen from
	at     netip.Addr // see Gate.Behind; likewise
	mine   []*meter
}

// NewPass returns the Pass of a client.
func NewPass(c Client) *Pass { return &Pass{client: c} }

// Limited tells whether a limit may concern requests of the client.
func (p *Pass) Limited(g *Gate) bool {
	of, at := g.rules.Load(), netip.Addr{}
	if of != nil {
		at = g.at()
	}
	if of != p.of || at != p.at {
		p.of, p.at, p.mine = of, at, nil
		if of != nil {
			for _, m := range *of {
				if m.clients(&p.client) {
					p.mine = append(p.mine, m)
				}
			}
		}
	}
	return len(p.mine) > 0
}

// Ask returns what lets a request through; nil: no limit concerns it. The request never waits for
// longer than patience.
func (p *Pass) Ask(g *Gate, r *Request, now time.Time, patience time.Duration) *Ticket {
	if !p.Limited(g) {
		return nil
	}
	g.taking.Lock()
	defer g.taking.Unlock()
	var t *Ticket
	for _, m := range p.mine {
		if !m.concerns(r, now) {
			continue
		}
		if t == nil {
			t = &Ticket{client: &p.client, asked: now, due: now, late: now.Add(patience)}
		}
		if due := now.Add(min(m.delay(now, r, patience), patience)); due.After(t.due) {
			t.due, t.by = due, m
		}
		t.places = m.places(t.places, r)
	}
	return t
}

// Ahead is how long the rates would hold a request back that came now. They stay as they are.
func (p *Pass) Ahead(g *Gate, r *Request, now time.Time) (d time.Duration) {
	if !p.Limited(g) {
		return 0
	}
	for _, m := range p.mine {
		if !m.concerns(r, now) {
			continue
		}
		if missing := m.missing(now, r, 1); missing > 0 {
			d = max(d, missing+time.Microsecond) // it is rounded down
		}
	}
	return d
}

// Ticket lets one request through. It has one user at a time. Done must be called once it is let
// through, or given up.
type Ticket struct {
	client *Client
	asked  time.Time
	due    time.Time // from when on its rates allow it
	late   time.Time // when it goes in any case
	by     *meter    // the limit that holds it back; nil: none
	at     *meter    // the limit that counts it among those that wait; nil: none
	held   time.Duration
	places []place // where only so many may be at a time
	inside int     // how many of places it has
}

// room is where only so many may be at a time.
type room interface {
	TryAcquire(n int64) bool
	Acquire(ctx context.Context, n int64) error
	Release(n int64)
}

// place is one in a room.
type place struct {
	room

	by    *meter        // whose room it is
	bytes *rate.Limiter // to be charged with the answer; nil: none
}

// Try lets the request through if that is possible now.
func (t *Ticket) Try(now time.Time) bool {
	if now.Before(t.due) {
		t.stays()
		return false
	}
	for _, p := range t.places[t.inside:] {
		if !p.TryAcquire(1) {
			t.by = p.by
			t.stays()
			return false
		}
		t.inside++
	}
	t.goes(now)
	return true
}

// Wait returns when the request may go, or ctx ends.
func (t *Ticket) Wait(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, t.late)
	defer cancel()
	if d := time.Until(t.due); d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	for _, p := range t.places[t.inside:] {
		if !p.TryAcquire(1) {
			if t.by = p.by; p.Acquire(ctx, 1) != nil {
				break // it is late, or nobody wants it any more
			}
		}
		t.inside++
	}
	t.goes(time.Now())
}

// stays counts the request among those that wait.
func (t *Ticket) stays() {
	if t.at == nil {
		t.at = t.by
		t.at.waiting.Add(1)
	}
}

// leaves undoes stays.
func (t *Ticket) leaves() {
	if t.at != nil {
		t.at.waiting.Add(-1)
		t.at = nil
	}
}

// goes counts for how long the request was held back, if it was.
func (t *Ticket) goes(now time.Time) {
	t.leaves()
	if t.by != nil && t.held == 0 {
		t.held = max(1, now.Sub(t.asked))
		t.by.count(t.client, t.held)
	}
}

// Held is how long the request was held back; 0: not at all.
func (t *Ticket) Held() time.Duration { return t.held }

// By is the name of the limit that holds the request back; empty: none.
func (t *Ticket) By() string {
	if t.by == nil {
		return ""
	}
	return t.by.name
}

// Done notes that the request was answered, with that many bytes, or will never be.
func (t *Ticket) Done(now time.Time, bytes int) {
	t.goes(now)
	for i, p := range t.places {
		if i < t.inside {
			p.Release(1)
		}
		if p.bytes != nil {
			charge(p.bytes, now, bytes)
		}
	}
	t.places, t.inside = nil, 0
}
