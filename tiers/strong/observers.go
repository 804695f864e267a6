package strong

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Session is a session of the replicated tree.
type Session struct {
	ID          tiers.SessionID
	Timeout     time.Duration
	Host        uint32 // number of the member that it is attached to
	Incarnation uint32 // of that member
	Ephemerals  int
	Since       tiers.Zxid // of the commit that opened or moved it last
	AsOf        tiers.Zxid // that commit's tiers.Op.AsOf. Only OnSessionMove tells it
	// Closed is set by Lookup if the session's client has closed it recently.
	Closed bool
}

// sessionOf converts what the tree tells of a session.
func sessionOf(s *tree.SessionInfo) Session {
	return Session{
		ID: s.ID, Timeout: s.Timeout, Ephemerals: s.Ephemerals,
		Host: s.Host.Member, Incarnation: s.Host.Incarnation, Since: s.Since, AsOf: s.AsOf,
	}
}

// observers has functions that the goroutine that applies calls with changes of sessions.
type observers struct {
	mu     sync.Mutex
	onEnd  []func(tiers.SessionID) // guarded by mu
	onMove []func(Session)         // guarded by mu
}

// observe returns the observers of a tree. times is told, too.
func observe(t *tree.Tree, times *sessionTimes) *observers {
	o := new(observers)
	t.OnSessionEnd(func(id tiers.SessionID) {
		times.forget(id)
		o.mu.Lock()
		fs := o.onEnd
		o.mu.Unlock()
		for _, f := range fs {
			f(id)
		}
	})
	t.OnSessionMove(func(s tree.SessionInfo) {
		times.observe(s.ID, time.Now())
		o.mu.Lock()
		fs := o.onMove
		o.mu.Unlock()
		for _, f := range fs {
			f(sessionOf(&s))
		}
	})
	return o
}
