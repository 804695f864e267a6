package gate

import (
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/jute"
)

const (
	// burst is the share of a second's worth that may come at once.
	burst = 0.1
	// mostDebt bounds the time for which large answers hold up later requests.
	mostDebt = time.Minute
	// underWay is how many requests may be under way below a limit of bytes: how long their answers
	// are is not known before.
	underWay = 16
)

// meter is a limit at work. Its methods may be called concurrently.
type meter struct {
	limit   Limit // constant, like all fields up to returns
	name    string
	op      jute.Opcode         // of limit.Op, if that is one
	clients func(*Client) bool  // whether it may concern a client's requests
	rate    *rate.Limiter       // of requests; nil: no bound
	bytes   *rate.Limiter       // nil: no bound
	room    *semaphore.Weighted // of requests under way; nil: no bound. There is one with bytes
	returns *rate.Limiter       // of those who are refused: see Pass.Admit

	watches, sessions *stock // that clients may have; nil: no bound

	held    atomic.Int64 // requests
	heldFor atomic.Int64 // ns
	waiting atomic.Int64 // requests
	latest  atomic.Pointer[string]
}

func (g *Gate) newMeter(l *Limit) *meter {
	m := &meter{limit: *l, name: l.Name(), returns: returnsOf(l)}
	if l.Rate > 0 {
		m.rate = rate.NewLimiter(rate.Limit(l.Rate), max(1, int(l.Rate*burst)))
	}
	room := l.Concurrent
	if l.Bytes > 0 {
		m.bytes = rate.NewLimiter(rate.Limit(l.Bytes), max(1, int(float64(l.Bytes)*burst)))
		if room == 0 {
			room = underWay
		}
	}
	if room > 0 {
		m.room = semaphore.NewWeighted(int64(room))
	}
	m.op, _ = jute.OpcodeOf(l.Op)
	m.clients = clientsOf(l, g.at)
	if l.Watches > 0 {
		m.watches = &stock{most: l.Watches, count: func() int {
			_, watches := g.census(m.clients)
			return watches
		}}
	}
	if l.Sessions > 0 {
		m.sessions = &stock{most: l.Sessions, count: func() int {
			sessions, _ := g.census(m.clients)
			return sessions
		}}
	}
	return m
}

// end lets go who waits for room for a watch, or a session: the limit is over.
func (m *meter) end() {
	for _, s := range []*stock{m.watches, m.sessions} {
		if s != nil {
			s.over.Store(true)
		}
	}
}

// places appends what needs room for a request that the limit concerns. That for a watch comes
// first: who waits for it is in nobody's way.
func (m *meter) places(to []place, r *Request) []place {
	if r.Op == jute.OpCreateSession {
		return append(to, place{room: m.sessions, by: m})
	}
	if m.watches != nil && r.Arms {
		to = append(to, place{room: m.watches, by: m})
	}
	if m.room != nil {
		to = append(to, place{m.room, m, m.bytes})
	}
	return to
}

func clientsOf(l *Limit, at func() netip.Addr) func(*Client) bool {
	from, _ := network(l.Client) // Complete has checked it
	return func(c *Client) bool {
		return (l.Client == "" || from.Contains(c.Address) || from.Contains(at())) &&
			(l.Session == "" || l.Session == sessionName(c.Session)) &&
			(l.Identity == "" || slices.Contains(c.Identities, l.Identity)) &&
			(l.Tag == "" || l.Tag == c.Tag)
	}
}

// concerns tells whether the limit is for a request of a client that it may concern.
func (m *meter) concerns(r *Request, now time.Time) bool {
	l := &m.limit
	switch {
	case !l.Until.IsZero() && !now.Before(l.Until):
		return false
	case r.Op == jute.OpCreateSession:
		return m.sessions != nil
	case m.rate == nil && m.room == nil && (m.watches == nil || !r.Arms):
		return false
	case l.Path != "" && l.Path != "/" && r.Path != l.Path &&
		!(strings.HasPrefix(r.Path, l.Path) && r.Path[len(l.Path)] == '/'):
		return false
	case l.Op == "", l.Op == ReadOps && !r.Op.Writes(), l.Op == WriteOps && r.Op.Writes():
		return true
	}
	return m.op == r.Op
}

// delay is how long the rates hold a request back. If that is longer than patience, the request
// goes then, and does not count: else those behind it would wait for ever longer.
func (m *meter) delay(now time.Time, r *Request, patience time.Duration) time.Duration {
	var d time.Duration
	if r.Op == jute.OpCreateSession {
		return d
	}
	if m.rate != nil {
		d = after(m.rate, now, 1)
		if d > patience {
			return d
		}
	}
	if m.bytes != nil {
		d = max(d, after(m.bytes, now, 0))
		if d > patience {
			return d
		}
		charge(m.bytes, now, r.Bytes)
	}
	if m.rate != nil {
		d = max(d, m.rate.ReserveN(now, 1).DelayFrom(now))
	}
	return d
}

// after is how long it takes until n tokens are there.
func after(l *rate.Limiter, now time.Time, n float64) time.Duration {
	missing := n - l.TokensAt(now)
	return time.Duration(max(0, missing/float64(l.Limit())) * float64(time.Second))
}

// charge takes n tokens, whether they are there or not.
func charge(l *rate.Limiter, now time.Time, n int) {
	least := -float64(l.Limit()) * mostDebt.Seconds()
	for n > 0 && l.TokensAt(now) > least {
		some := min(n, l.Burst())
		l.ReserveN(now, some)
		n -= some
	}
}

// count notes that a request was held back.
func (m *meter) count(who *Client, d time.Duration) {
	m.held.Add(1)
	m.heldFor.Add(int64(d))
	name := who.Name()
	m.latest.Store(&name)
}
