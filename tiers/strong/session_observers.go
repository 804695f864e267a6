package strong

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// Session describes a session in the replicated tree.
type Session struct {
	ID          tiers.SessionID
	Timeout     time.Duration
	Host        uint32 // number of the member that the session is attached to
	Incarnation uint32 // incarnation of that member
	Ephemerals  int
	Since       tiers.Zxid // zxid of the commit that last opened or moved the session
	AsOf        tiers.Zxid // tiers.Op.AsOf of that commit; set only for OnSessionMove
	// Closed is set by Lookup if the session's client has closed it recently.
	Closed bool
	// Connection identifies the client connection that registered the session. It is 0 for the
	// connection that opened the session, or if it is unknown.
	Connection uint64
	// Terminating is set if an administrator has ended the session. It can no longer write, move or
	// be renewed, and keeps its ephemeral znodes until it expires.
	Terminating bool
}

// sessionOf converts the tree's session information to the exported type.
func sessionOf(s *tree.SessionInfo) Session {
	return Session{
		ID: s.ID, Timeout: s.Timeout, Ephemerals: s.Ephemerals, Connection: s.Connection,
		Host: s.Host.Member, Incarnation: s.Host.Incarnation, Since: s.Since, AsOf: s.AsOf,
		Terminating: s.Terminating,
	}
}

// observers holds the session callbacks, which run on the goroutine that applies the log.
type observers struct {
	onEnd, onTerminate callbacks[tiers.SessionID]
	onMove             callbacks[Session]
}

// callbacks is a list of functions that is safe for concurrent use.
type callbacks[T any] struct {
	mu   sync.Mutex
	list []func(T) // guarded by mu
}

func (c *callbacks[T]) add(f func(T)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, f)
}

// call passes x to each function, without holding the lock.
func (c *callbacks[T]) call(x T) {
	c.mu.Lock()
	list := c.list
	c.mu.Unlock()
	for _, f := range list {
		f(x)
	}
}

// observe subscribes to the session changes of the tree t. It updates the recorded heartbeat times
// and calls the callbacks that are registered with the result.
func observe(t *tree.Tree, times *sessionTimes) *observers {
	o := new(observers)
	t.OnSessionEnd(func(id tiers.SessionID) {
		times.forget(id)
		o.onEnd.call(id)
	})
	t.OnSessionTerminate(func(id tiers.SessionID) {
		times.markTerminating(id)
		o.onTerminate.call(id)
	})
	t.OnSessionMove(func(s tree.SessionInfo) {
		times.observe(s.ID, time.Now())
		o.onMove.call(sessionOf(&s))
	})
	return o
}
