package limits

import (
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/gate"
)

// Count makes the session and watch limits of g include Go clients, until stop is called. each must
// call its argument once per client, with the tier that [Over] returned for that client and its
// current usage. If g is nil, Count does nothing.
func Count(g *Gate, each func(func(t tiers.Tier, sessions, watches int))) (stop func()) {
	if g == nil {
		return func() {}
	}
	return g.Count(func(of func(*gate.Client) bool) (sessions, watches int) {
		each(func(t tiers.Tier, opened, armed int) {
			p, ok := t.(*limitedTier)
			if !ok {
				return
			}
			if of(&p.self) {
				sessions += opened
			}
			who := p.last.Load()
			if who == nil {
				who = &p.self
			}
			if of(who) {
				watches += armed
			}
		})
		return sessions, watches
	})
}
