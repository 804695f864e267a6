//go:build integration || long

package routing_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// startCluster starts a cluster and waits until it has committed its settings, which a route change
// requires. The leader is the first of the returned members.
func startCluster(t *testing.T, size int) (members []*coord.Node) {
	t.Helper()
	c := seeded.NewCluster(t, size)
	leader := c.Leader()
	for i := range size {
		n := c.Node((leader + i) % size)
		polltest.Until(t, "the settings are committed", 5*time.Millisecond, 30*time.Second,
			func() bool { return n.Settings().Revision > 0 })
		members = append(members, n)
	}
	return members
}

func changeRoutes(t *testing.T, n *coord.Node, c coord.RouteChange) coord.RoutePlan {
	t.Helper()
	plan, err := n.ChangeRoutes(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func isMissing(t *testing.T, n *coord.Node, path string) bool {
	_, err := n.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantStat})
	return errors.Is(err, tiers.ErrNoNode)
}

// eventLog is a Watcher that records events.
type eventLog struct {
	mu     sync.Mutex
	events []tiers.Event
}

func watch(t *testing.T, n *coord.Node, path string, scope tiers.Scope) *eventLog {
	t.Helper()
	l := new(eventLog)
	if err := n.Tier().AddWatch(path, scope, l); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *eventLog) Notify(e tiers.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, e)
}

// count returns the number of events for path. If types are given, it counts only those.
func (l *eventLog) count(path string, types ...tiers.EventType) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events {
		if e.Path == path && (len(types) == 0 || slices.Contains(types, e.Type)) {
			n++
		}
	}
	return n
}

// create returns an operation that creates path with the path as its data.
func create(path string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(path), Mode: mode,
		ACL: tiers.OpenACL}
}

// do commits op in session s, and fails the test on error.
func do(t *testing.T, tier tiers.Tier, s tiers.SessionID, op tiers.Op) tiers.Receipt {
	t.Helper()
	r, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: s, Ops: []tiers.Op{op}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}
