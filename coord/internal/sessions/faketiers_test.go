package sessions_test

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// eventual is a fake eventual tier that records sessions and submitted operations.
type eventual struct {
	tiers.Tier
	mu       sync.Mutex
	sessions map[tiers.SessionID]time.Duration // guarded by mu; the open sessions
	owners   map[tiers.SessionID]bool          // guarded by mu; sessions that own ephemerals
	log      []string                          // guarded by mu
	touched  []tiers.SessionID                 // guarded by mu
	down     error                             // guarded by mu; if not nil, every transaction fails with it
	// beforeOpen runs before each OpOpenSession. Set it while no submission is in flight.
	beforeOpen func()
}

func newEventual() *eventual {
	return &eventual{
		sessions: make(map[tiers.SessionID]time.Duration),
		owners:   make(map[tiers.SessionID]bool),
	}
}

func (e *eventual) Contract(string) tiers.Contract {
	return tiers.Contract{Tier: "eventual", Ephemeral: true, MinorityWritable: true}
}

func (e *eventual) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind == tiers.OpOpenSession && e.beforeOpen != nil {
		e.beforeOpen()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	op := &txn.Ops[0]
	e.log = append(e.log, op.Kind.String()+" "+op.Path)
	if e.down != nil {
		return tiers.Completed(tiers.Receipt{}, e.down)
	}
	switch op.Kind {
	case tiers.OpOpenSession:
		e.sessions[txn.Session] = op.Timeout
	case tiers.OpCloseSession:
		delete(e.sessions, txn.Session)
	case tiers.OpCreate:
		if _, open := e.sessions[txn.Session]; op.Mode.IsEphemeral() && !open {
			err := tiers.ErrSessionExpired
			return tiers.Completed(tiers.Receipt{Results: tiers.FailedResults(1, 0, err)}, err)
		}
		e.owners[txn.Session] = true
	}
	return tiers.Completed(tiers.Receipt{Zxid: 7}, nil)
}

func (e *eventual) Touch(id tiers.SessionID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.touched = append(e.touched, id)
}

// Read serves only queries for a session's ephemerals.
func (e *eventual) Read(_ context.Context, q tiers.Query) (v tiers.View, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.owners[q.Session] {
		v.Children = []string{"/services/one"}
	}
	return v, nil
}

func (e *eventual) has(id tiers.SessionID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, ok := e.sessions[id]
	return ok
}

// router routes /services to the eventual tier, /own to the application's tier, and all other paths
// to the strong tier.
type router struct {
	tiers.Tier
	m *member
}

func (r *router) at(path string) tiers.Tier {
	if path == movingPath {
		return r.m.routeMoving()
	}
	if len(path) >= 9 && path[:9] == "/services" {
		return r.m.eventual
	}
	if strings.HasPrefix(path, "/own") {
		return r.m.own
	}
	return r.m.strong
}

func (r *router) Route(path string) (string, tiers.Tier) { return "", r.at(path) }

func (r *router) Contract(path string) tiers.Contract { return r.at(path).Contract(path) }
func (r *router) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return r.at(txn.Ops[0].Path).Submit(ctx, txn)
}
