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
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/traffic"
)

// MostLimits is the maximum number of limits. Each limit adds to the cost of the requests that it
// may match.
const MostLimits = 100

// Gate holds the rate limits of one process and their throttling statistics. Its methods may be
// called concurrently. A nil Gate has no limits.
type Gate struct {
	mu sync.Mutex // serializes changes to rules and servers
	// taking is held while a request checks and consumes capacity, so that concurrent requests
	// cannot claim the same tokens.
	taking  sync.Mutex
	rules   atomic.Pointer[[]*meter]  // copy-on-write; nil if there are no limits
	servers atomic.Pointer[[]*Census] // copy-on-write
	host    atomic.Pointer[func() netip.Addr]
}

// Behind tells the Gate the address of this server's own host. A limit on that address then applies
// to all clients of this server. An agent uses it because members see all its clients under the
// agent's address. The function that returns the address must return quickly.
func (g *Gate) Behind(host func() netip.Addr) { g.host.Store(&host) }

// sharedAddress returns this server's own address if it is an agent, because cluster members
// attribute the requests of all its clients to that address. Otherwise it returns the zero address.
// See [Gate.Behind].
func (g *Gate) sharedAddress() netip.Addr {
	if host := g.host.Load(); host != nil {
		return (*host)()
	}
	return netip.Addr{}
}

// New returns a Gate without limits.
func New() *Gate { return new(Gate) }

// Any reports whether the Gate has any limits. It costs one atomic load.
func (g *Gate) Any() bool { return g != nil && g.rules.Load() != nil }

// Set replaces all limits. Unchanged limits keep their state and statistics. If any limit is
// invalid, Set returns an error for the first one and changes nothing.
func (g *Gate) Set(all []traffic.Limit) error {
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
		if err := Complete(&l); err != nil {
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
			m.retire()
		}
	}
	return nil
}

func same(a, b *traffic.Limit) bool {
	x, y := *a, *b
	x.Until, y.Until = time.Time{}, time.Time{}
	return x == y && a.Until.Equal(b.Until)
}

// Count is a limit together with its throttling statistics in this process.
type Count struct {
	traffic.Limit
	// Held is the number of requests that the limit has throttled since this process loaded it, and
	// HeldFor is their total delay.
	Held    int64
	HeldFor time.Duration
	Waiting int64  // requests that are currently delayed
	Latest  string // the most recently throttled client, if any
	// HasWatches and HasSessions are the current usage, if the limit restricts watches or sessions.
	HasWatches, HasSessions int
}

// Counts returns the unexpired limits and their statistics, in the order passed to Set.
func (g *Gate) Counts(now time.Time) (all []Count) {
	if g == nil {
		return nil
	}
	rules := g.rules.Load()
	if rules == nil {
		return nil
	}
	for _, m := range *rules {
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

// Client holds the attributes of a client that limits can select.
type Client struct {
	Address    netip.Addr
	Session    int64
	Identities []string // authenticated identities, such as "digest:alice"
	Tag        string
}

// Name returns a display name that consists of the client's session ID, if any, and its address.
func (c *Client) Name() string {
	if c.Session == 0 {
		return c.Address.String()
	}
	return sessionName(c.Session) + " at " + c.Address.String()
}

// Request holds the attributes of a request that rate limits match and count. A request to create a
// session ([jute.OpCreateSession]) is subject only to session limits.
type Request struct {
	Op    jute.Opcode
	Path  string
	Bytes int
	Arms  bool // whether the request sets a watch that the client does not have yet
	// Multi, if not nil, has the paths that limits match instead of Path. A limit counts the
	// request once, however many of them it matches.
	Multi *traffic.Multi
}

// Pass checks one client's requests against the rate limits, and caches the limits that may apply
// to that client. It is not safe for concurrent use.
type Pass struct {
	client  Client
	of      *[]*meter  // the Gate's limits at the time matched was computed
	at      netip.Addr // the Gate's shared address at the time matched was computed
	matched []*meter
}

// NewPass returns a Pass for the client c.
func NewPass(c Client) *Pass { return &Pass{client: c} }

// Limited reports whether any limit may apply to the client's requests.
func (p *Pass) Limited(g *Gate) bool {
	if g == nil {
		return false
	}
	of, at := g.rules.Load(), netip.Addr{}
	if of != nil {
		at = g.sharedAddress()
	}
	if of != p.of || at != p.at {
		p.of, p.at, p.matched = of, at, nil
		if of != nil {
			for _, m := range *of {
				if m.clients(&p.client) {
					p.matched = append(p.matched, m)
				}
			}
		}
	}
	return len(p.matched) > 0
}

// Ask reserves capacity for a request and returns a Ticket to wait on, or nil if no limit applies.
// The Ticket never delays the request by more than maxDelay.
func (p *Pass) Ask(g *Gate, r *Request, now time.Time, maxDelay time.Duration) *Ticket {
	if !p.Limited(g) {
		return nil
	}
	g.taking.Lock()
	defer g.taking.Unlock()
	var t *Ticket
	for _, m := range p.matched {
		if !m.appliesTo(r, now) {
			continue
		}
		if t == nil {
			t = &Ticket{client: &p.client, requested: now, due: now, late: now.Add(maxDelay)}
		}
		if due := now.Add(min(m.delay(now, r, maxDelay), maxDelay)); due.After(t.due) {
			t.due, t.by = due, m
		}
		t.slots = m.appendSlots(t.slots, r)
	}
	return t
}

// Ahead returns how long the limits on requests and bytes per second would delay a request that
// arrived now. It consumes no capacity.
func (p *Pass) Ahead(g *Gate, r *Request, now time.Time) (d time.Duration) {
	if !p.Limited(g) {
		return 0
	}
	for _, m := range p.matched {
		if !m.appliesTo(r, now) {
			continue
		}
		if missing := m.timeUntilAllowed(now, r, 1); missing > 0 {
			d = max(d, missing+time.Microsecond) // compensates for rounding down
		}
	}
	return d
}

// Ticket is one request's reservation with the limits that apply to it. The caller must call Done
// when the request completes or is abandoned. A Ticket is not safe for concurrent use.
type Ticket struct {
	client    *Client
	requested time.Time
	due       time.Time // the earliest time that the rates allow
	late      time.Time // the deadline after which the request proceeds regardless of limits
	by        *meter    // the limit that delays the request, if any
	at        *meter    // the limit whose waiting count includes the request, if any
	held      time.Duration
	slots     []slot // concurrency slots that the request needs
	acquired  int    // number of slots acquired so far
}

// slotPool is a semaphore that limits concurrent requests, watches or sessions.
type slotPool interface {
	TryAcquire(n int64) bool
	Acquire(ctx context.Context, n int64) error
	Release(n int64)
}

// slot is the one unit of a concurrency, watch or session limit that a request needs.
type slot struct {
	slotPool

	by    *meter        // the limit that owns the pool
	bytes *rate.Limiter // the bucket to charge for the response size, if any
}

// Try reports whether the request may proceed now. If so, the request starts to count against its
// concurrency limits.
func (t *Ticket) Try(now time.Time) bool {
	if now.Before(t.due) {
		t.markWaiting()
		return false
	}
	for _, p := range t.slots[t.acquired:] {
		if !p.TryAcquire(1) {
			t.by = p.by
			t.markWaiting()
			return false
		}
		t.acquired++
	}
	t.endWait(now)
	return true
}

// Wait blocks until the request may proceed or ctx is done.
func (t *Ticket) Wait(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, t.late)
	defer cancel()
	_ = retry.Sleep(ctx, time.Until(t.due)) // once ctx is done, nothing below blocks
	for _, p := range t.slots[t.acquired:] {
		if !p.TryAcquire(1) {
			t.by = p.by
			if p.Acquire(ctx, 1) != nil {
				break // the maximum delay has passed, or the request was canceled
			}
		}
		t.acquired++
	}
	t.endWait(time.Now())
}

// markWaiting adds the request to the waiting count of the limit that delays it.
func (t *Ticket) markWaiting() {
	if t.at == nil {
		t.at = t.by
		t.at.waiting.Add(1)
	}
}

// unmarkWaiting removes the request from the waiting count of the limit that delayed it.
func (t *Ticket) unmarkWaiting() {
	if t.at != nil {
		t.at.waiting.Add(-1)
		t.at = nil
	}
}

// endWait records the request's delay in the limit's statistics, if it was throttled.
func (t *Ticket) endWait(now time.Time) {
	t.unmarkWaiting()
	if t.by != nil && t.held == 0 {
		t.held = max(1, now.Sub(t.requested))
		t.by.count(t.client, t.held)
	}
}

// Held returns how long the request was delayed, or 0 if it was not throttled.
func (t *Ticket) Held() time.Duration { return t.held }

// By returns the name of the limit that delays the request, or "" if there is none.
func (t *Ticket) By() string {
	if t.by == nil {
		return ""
	}
	return t.by.name
}

// Done releases the Ticket after the request has completed or was abandoned. bytes is the size of
// the response.
func (t *Ticket) Done(now time.Time, bytes int) {
	t.endWait(now)
	for i, p := range t.slots {
		if i < t.acquired {
			p.Release(1)
		}
		if p.bytes != nil {
			charge(p.bytes, now, bytes)
		}
	}
	t.slots, t.acquired = nil, 0
}
