package gate

import (
	"cmp"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// burst is the size of a token bucket, as a fraction of one second's allowance.
	burst = 0.1
	// maxDebt caps how long large responses can delay later requests under a byte limit.
	maxDebt = time.Minute
	// byteLimitConcurrency is the default number of requests in flight under a byte limit. It
	// bounds the overshoot, because response sizes are not known in advance.
	byteLimitConcurrency = 16
)

// meter holds the runtime state that enforces one Limit. Its methods may be called concurrently.
type meter struct {
	limit    traffic.Limit // the fields from limit through returns are immutable
	name     string
	op       jute.Opcode         // limit.Op as an opcode, if it names a single operation
	clients  func(*Client) bool  // reports whether a client matches the selectors
	rate     *rate.Limiter       // request rate; nil if unlimited
	bytes    *rate.Limiter       // byte rate; nil if unlimited
	inFlight *semaphore.Weighted // requests in flight; nil if unlimited, but always set with bytes
	returns  *rate.Limiter       // staggers the retries of rejected requests; see Pass.Admit

	watches, sessions *quota // nil if unlimited

	held    atomic.Int64 // total requests throttled
	heldFor atomic.Int64 // total delay in nanoseconds
	waiting atomic.Int64 // requests that are currently delayed
	latest  atomic.Pointer[string]
}

func (g *Gate) newMeter(l *traffic.Limit) *meter {
	m := &meter{limit: *l, name: l.Name(), returns: newRetryLimiter(l)}
	if l.Rate > 0 {
		m.rate = rate.NewLimiter(rate.Limit(l.Rate), max(1, int(l.Rate*burst)))
	}
	concurrent := l.Concurrent
	if l.Bytes > 0 {
		m.bytes = rate.NewLimiter(rate.Limit(l.Bytes), max(1, int(float64(l.Bytes)*burst)))
		concurrent = cmp.Or(concurrent, byteLimitConcurrency)
	}
	if concurrent > 0 {
		m.inFlight = semaphore.NewWeighted(int64(concurrent))
	}
	m.op, _ = jute.OpcodeOf(l.Op)
	m.clients = clientsOf(l, g.sharedAddress)
	if l.Watches > 0 {
		m.watches = &quota{limit: l.Watches, count: func() int {
			_, watches := g.census(m.clients)
			return watches
		}}
	}
	if l.Sessions > 0 {
		m.sessions = &quota{limit: l.Sessions, count: func() int {
			sessions, _ := g.census(m.clients)
			return sessions
		}}
	}
	return m
}

// retire is called after a limit was removed. It lets the requests proceed that were waiting
// because of its watch or session maximum.
func (m *meter) retire() {
	for _, s := range []*quota{m.watches, m.sessions} {
		if s != nil {
			s.removed.Store(true)
		}
	}
}

// appendSlots appends the units of watch, session and concurrency capacity that a matching request
// must acquire. The watch comes first, so that a request that waits for it uses no concurrency.
func (m *meter) appendSlots(to []slot, r *Request) []slot {
	if r.Op == jute.OpCreateSession {
		return append(to, slot{slotPool: m.sessions, by: m})
	}
	if m.watches != nil && r.Arms {
		to = append(to, slot{slotPool: m.watches, by: m})
	}
	if m.inFlight != nil {
		to = append(to, slot{m.inFlight, m, m.bytes})
	}
	return to
}

func clientsOf(l *traffic.Limit, at func() netip.Addr) func(*Client) bool {
	from, _ := parseNetwork(l.Client) // already validated by Complete
	return func(c *Client) bool {
		return (l.Client == "" || from.Contains(c.Address) || from.Contains(at())) &&
			(l.Session == "" || l.Session == sessionName(c.Session)) &&
			(l.Identity == "" || slices.Contains(c.Identities, l.Identity)) &&
			(l.Tag == "" || l.Tag == c.Tag)
	}
}

// appliesTo reports whether the limit applies to a request, given that it applies to the request's
// client.
func (m *meter) appliesTo(r *Request, now time.Time) bool {
	l := &m.limit
	switch {
	case !l.Until.IsZero() && !now.Before(l.Until):
		return false
	case r.Op == jute.OpCreateSession:
		return m.sessions != nil
	case m.rate == nil && m.inFlight == nil && (m.watches == nil || !r.Arms):
		return false
	case l.Path != "" && l.Path != "/" && !r.touches(l.Path):
		return false
	case l.Op == "", l.Op == ReadOps && !r.Op.Writes(), l.Op == WriteOps && r.Op.Writes():
		return true
	}
	return m.op == r.Op
}

// touches reports whether any path of the request is top or a descendant of top.
func (r *Request) touches(top string) bool {
	matches := func(path string) bool { return tiers.AtOrBelow(path, top) }
	if r.Multi != nil {
		return slices.ContainsFunc(r.Multi.Paths, matches)
	}
	return matches(r.Path)
}

// delay reserves tokens for a request and returns how long it must wait. If the wait exceeds
// maxDelay, no tokens are reserved, because the request will proceed early anyway and the backlog
// would otherwise grow without bound.
func (m *meter) delay(now time.Time, r *Request, maxDelay time.Duration) time.Duration {
	var d time.Duration
	if r.Op == jute.OpCreateSession {
		return d
	}
	if m.rate != nil {
		d = timeUntilTokens(m.rate, now, 1)
		if d > maxDelay {
			return d
		}
	}
	if m.bytes != nil {
		d = max(d, timeUntilTokens(m.bytes, now, 0))
		if d > maxDelay {
			return d
		}
		charge(m.bytes, now, r.Bytes)
	}
	if m.rate != nil {
		d = max(d, m.rate.ReserveN(now, 1).DelayFrom(now))
	}
	return d
}

// timeUntilTokens returns how long it takes until the bucket holds n tokens.
func timeUntilTokens(l *rate.Limiter, now time.Time, n float64) time.Duration {
	missing := n - l.TokensAt(now)
	return time.Duration(max(0, missing/float64(l.Limit())) * float64(time.Second))
}

// charge removes n tokens from the bucket, which may go into debt by up to maxDebt.
func charge(l *rate.Limiter, now time.Time, n int) {
	minTokens := -float64(l.Limit()) * maxDebt.Seconds()
	for n > 0 && l.TokensAt(now) > minTokens {
		some := min(n, l.Burst())
		l.ReserveN(now, some)
		n -= some
	}
}

// count records a throttled request and its delay.
func (m *meter) count(client *Client, d time.Duration) {
	m.held.Add(1)
	m.heldFor.Add(int64(d))
	name := client.Name()
	m.latest.Store(&name)
}
