package agentserver

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// Limits for one agent, across all its connections. They are far above the needs of one host.
const (
	maxConns        = 1 << 10
	maxRequests     = protocol.MaxRequests
	maxRequestBytes = 128 << 20
	maxWatches      = 1 << 19
	maxSessions     = 1 << 17 // including detached sessions until they expire
)

// quota tracks the resources that one agent uses on this member. It is safe for concurrent use.
type quota struct {
	mu       sync.Mutex
	conns    int           // guarded by mu
	requests int           // guarded by mu
	bytes    int           // size of the requests in flight; guarded by mu
	watches  int           // guarded by mu
	sessions int           // sessions that are attached or being attached; guarded by mu
	freed    chan struct{} // closed when a request ends; nil if none waits. Guarded by mu
	// idle maps detached sessions to their latest expiry time. Guarded by mu.
	idle   map[tiers.SessionID]time.Time
	pruned time.Time // when idle was last pruned; guarded by mu
}

// acquire waits until the quota can admit a request of n bytes. It returns false if done is closed
// first. If no other request is in flight, it admits a request of any size.
func (a *quota) acquire(n int, done <-chan struct{}) bool {
	for {
		a.mu.Lock()
		if a.take(n) {
			a.mu.Unlock()
			return true
		}
		if a.freed == nil {
			a.freed = make(chan struct{})
		}
		room := a.freed
		a.mu.Unlock()
		select {
		case <-room:
		case <-done:
			return false
		}
	}
}

// tryAcquire is like acquire, but returns false instead of waiting.
func (a *quota) tryAcquire(n int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.take(n)
}

// take admits a request of n bytes if it fits. Callers hold mu.
func (a *quota) take(n int) bool {
	if a.requests > 0 && (a.requests >= maxRequests || a.bytes+n > maxRequestBytes) {
		return false
	}
	a.requests++
	a.bytes += n
	return true
}

// release returns the quota that a finished request of n bytes had acquired.
func (a *quota) release(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests--
	a.bytes -= n
	if a.freed != nil {
		close(a.freed)
		a.freed = nil
	}
}

func tooMany(most int, what string) error {
	return fmt.Errorf("%w: this agent has reached its limit of %d %s on this member",
		tiers.ErrUnavailable,
		most,
		what)
}

// addWatches adds n to the agent's watch count. It returns tiers.ErrUnavailable if that would
// exceed the limit.
func (a *quota) addWatches(n int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.watches+n > maxWatches {
		return tooMany(maxWatches, "watches")
	}
	a.watches += n
	return nil
}

// addSession counts a session toward the agent's quota; id is 0 for a new one. It returns
// tiers.ErrUnavailable if that would exceed the limit.
func (a *quota) addSession(id tiers.SessionID) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, back := a.idle[id]; back {
		delete(a.idle, id)
	} else if a.sessions+len(a.idle) >= maxSessions {
		a.prune(time.Now())
		if a.sessions+len(a.idle) >= maxSessions {
			return tooMany(maxSessions, "sessions")
		}
	}
	a.sessions++
	return nil
}

// removeSession stops counting a session that has ended or moved.
func (a *quota) removeSession() {
	a.mu.Lock()
	a.sessions--
	a.mu.Unlock()
}

// detachSession records that a session was detached. It counts toward the quota until its timeout
// elapses.
func (a *quota) detachSession(l tiers.Lease) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sessions--
	if a.idle == nil {
		a.idle = make(map[tiers.SessionID]time.Time)
	}
	a.idle[l.ID] = time.Now().Add(l.Timeout)
}

// prune deletes expired sessions, at most once per second. Callers hold mu.
func (a *quota) prune(now time.Time) {
	if now.Sub(a.pruned) < time.Second {
		return
	}
	a.pruned = now
	maps.DeleteFunc(a.idle, func(_ tiers.SessionID, end time.Time) bool { return now.After(end) })
}

// unused reports whether the agent has neither connections nor detached sessions.
func (a *quota) unused(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.prune(now)
	return a.conns == 0 && len(a.idle) == 0
}

// quotaTable holds the quotas of untrusted agents. A trusted agent has one quota per connection.
type quotaTable struct {
	mu      sync.Mutex
	byAgent map[string]*quota // by address and identities; guarded by mu
	pruned  time.Time         // guarded by mu
}

const quotaPruneInterval = time.Minute

// addConn counts a new connection and returns the agent's quota. It returns tiers.ErrUnavailable if
// the agent has too many connections.
func (s *quotaTable) addConn(who *Agent) (*quota, error) {
	if who.Trusted || len(who.Identities) == 0 { // nothing associates their connections
		return &quota{conns: 1}, nil
	}
	var name strings.Builder
	name.WriteString(who.From)
	for _, id := range who.Identities {
		fmt.Fprintf(&name, "%q %q ", id.Scheme, id.ID)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); now.Sub(s.pruned) > quotaPruneInterval {
		s.pruned = now
		maps.DeleteFunc(s.byAgent, func(_ string, a *quota) bool { return a.unused(now) })
	}
	a := s.byAgent[name.String()]
	if a == nil {
		a = new(quota)
		if s.byAgent == nil {
			s.byAgent = make(map[string]*quota)
		}
		s.byAgent[name.String()] = a
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conns >= maxConns {
		return nil, tooMany(maxConns, "connections")
	}
	a.conns++
	return a, nil
}

func (a *quota) removeConn() {
	a.mu.Lock()
	a.conns--
	a.mu.Unlock()
}
