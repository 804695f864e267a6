package gate

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

const (
	// maxRetryRate is the highest rate, per second, at which the requests that one limit has
	// rejected are scheduled to retry.
	maxRetryRate = 1000
	// maxRetryHorizon is how far ahead rejected requests are given individual retry times. Further
	// requests do not extend that schedule.
	maxRetryHorizon = 5 * time.Second
	// almostOneToken is one token, less a tolerance for rounding errors.
	almostOneToken = 0.999
)

// Refusal explains why a request cannot proceed yet.
type Refusal struct {
	Limit string        // the name of the limit that was exceeded
	After time.Duration // how long to wait before retrying
}

// Admit checks a request against the rate limits without blocking. It returns a Ticket if the
// request may proceed now, or a Refusal with a retry delay. Both results are nil if no limit
// applies to the request. See also [Pass.Ask].
func (p *Pass) Admit(g *Gate, r *Request, now time.Time) (*Ticket, *Refusal) {
	if !p.Limited(g) {
		return nil, nil
	}
	g.taking.Lock()
	defer g.taking.Unlock()

	var all []*meter
	for _, m := range p.matched {
		if !m.appliesTo(r, now) {
			continue
		}
		if d := m.timeUntilAllowed(now, r, almostOneToken); d > 0 {
			return nil, m.refuse(&p.client, now, d)
		}
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, nil
	}

	t := &Ticket{client: &p.client}
	for _, m := range all {
		t.slots = m.appendSlots(t.slots, r)
	}
	for _, x := range t.slots {
		if !x.TryAcquire(1) {
			t.Done(now, 0)
			return nil, x.by.refuse(&p.client, now, x.retryDelay())
		}
		t.acquired++
	}

	// Tokens are consumed last, so that a request that one limit refuses takes none from another.
	for _, m := range all {
		if r.Op == jute.OpCreateSession {
			break
		}
		if m.rate != nil {
			m.rate.ReserveN(now, 1)
		}
		if m.bytes != nil {
			charge(m.bytes, now, r.Bytes)
		}
	}
	return t, nil
}

// timeUntilAllowed returns how long it takes until the request and byte rates allow a request that
// needs the given number of tokens.
func (m *meter) timeUntilAllowed(now time.Time, r *Request, tokens float64) (d time.Duration) {
	if r.Op == jute.OpCreateSession {
		return 0
	}
	if m.rate != nil {
		d = timeUntilTokens(m.rate, now, tokens)
	}
	if m.bytes != nil {
		d = max(d, timeUntilTokens(m.bytes, now, 0))
	}
	return d
}

// retryDelay returns how long a request should wait before it retries, after a concurrency, watch
// or session limit had no room for it.
func (p *slot) retryDelay() time.Duration {
	if _, counted := p.slotPool.(*quota); counted {
		return quotaPollInterval
	}
	return 0
}

// refuse counts a rejected request and computes its retry delay. Retries are staggered so that
// rejected clients do not all return at once to compete for the same capacity.
func (m *meter) refuse(client *Client, now time.Time, missing time.Duration) *Refusal {
	d := missing + timeUntilTokens(m.returns, now, almostOneToken)
	if d <= maxRetryHorizon {
		m.returns.ReserveN(now, 1)
	} else {
		d = max(missing, maxRetryHorizon)
	}
	d = max(d, time.Second/maxRetryRate)
	m.count(client, min(d, maxRetryHorizon))
	return &Refusal{Limit: m.name, After: d}
}

// newRetryLimiter returns the token bucket that staggers the retries of rejected requests.
func newRetryLimiter(l *traffic.Limit) *rate.Limiter {
	if l.Rate > 0 {
		return rate.NewLimiter(rate.Limit(min(l.Rate, maxRetryRate)), 1)
	}
	return rate.NewLimiter(maxRetryRate, 1)
}
