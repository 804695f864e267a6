package gate

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/jute"
)

const (
	// mostReturns is how many of those whom a limit refuses ask again in a second, at most.
	mostReturns = 1000
	// longestTurn bounds for how long they are given turns: later ones come when they like.
	longestTurn = 5 * time.Second
	// nearly is a token, but for what is lost by rounding.
	nearly = 0.999
)

// Refusal says why a request can't go now.
type Refusal struct {
	Limit string        // the name of the limit that holds it back
	After time.Duration // when to ask again
}

// Admit is Ask for those who wait elsewhere. It lets the request through at once, or says when to
// ask again. If it returns neither, no limit concerns the request.
func (p *Pass) Admit(g *Gate, r *Request, now time.Time) (*Ticket, *Refusal) {
	if !p.Limited(g) {
		return nil, nil
	}
	g.taking.Lock()
	defer g.taking.Unlock()
	var all []*meter
	for _, m := range p.mine {
		if !m.concerns(r, now) {
			continue
		}
		if d := m.missing(now, r, nearly); d > 0 {
			return nil, m.refuse(&p.client, now, d)
		}
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, nil
	}
	t := &Ticket{client: &p.client}
	for _, m := range all {
		t.places = m.places(t.places, r)
	}
	for _, x := range t.places {
		if !x.TryAcquire(1) {
			t.Done(now, 0)
			return nil, x.by.refuse(&p.client, now, x.pause())
		}
		t.inside++
	}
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

// missing is how long it takes until the rates allow a request, which takes so many tokens.
func (m *meter) missing(now time.Time, r *Request, tokens float64) (d time.Duration) {
	if r.Op == jute.OpCreateSession {
		return 0
	}
	if m.rate != nil {
		d = after(m.rate, now, tokens)
	}
	if m.bytes != nil {
		d = max(d, after(m.bytes, now, 0))
	}
	return d
}

// pause is after which time it is worth while to look for room again.
func (p *place) pause() time.Duration {
	if _, counted := p.room.(*stock); counted {
		return lookAgain
	}
	return 0
}

// refuse tells a client when to ask again. Those who are refused take turns: else all would come at
// once, for the same place.
func (m *meter) refuse(who *Client, now time.Time, missing time.Duration) *Refusal {
	d := missing + after(m.returns, now, nearly)
	if d <= longestTurn {
		m.returns.ReserveN(now, 1)
	} else {
		d = max(missing, longestTurn)
	}
	d = max(d, time.Second/mostReturns)
	m.count(who, min(d, longestTurn))
	return &Refusal{Limit: m.name, After: d}
}

// returnsOf is the pace at which those who are refused ask again.
func returnsOf(l *Limit) *rate.Limiter {
	if l.Rate > 0 {
		return rate.NewLimiter(rate.Limit(min(l.Rate, mostReturns)), 1)
	}
	return rate.NewLimiter(mostReturns, 1)
}
