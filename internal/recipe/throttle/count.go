package throttle

import (
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// Count makes the session and watch limits of g include remote Go clients, until the returned
// function is called. The given iterator must yield every client: the tier that [Over] returned for
// it, and its numbers of sessions and watches.
func Count(g *gate.Gate, each func(func(t tiers.Tier, sessions, watches int))) (stop func()) {
	return g.Count(func(of func(*gate.Client) bool) (sessions, watches int) {
		each(func(t tiers.Tier, opened, armed int) {
			p, ok := t.(*limitedTier)
			if !ok {
				return
			}
			if of(&p.self) {
				sessions += opened
			}
			client := p.last.Load()
			if client == nil {
				client = &p.self
			}
			if of(client) {
				watches += armed
			}
		})
		return sessions, watches
	})
}
