package coord

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/tiers"
)

// RouteChange is what shall become of the cluster's routes.
type RouteChange struct {
	// added, or in the place of those with the same prefix
	Set    []Route  `json:"set,omitempty"`
	Remove []string `json:"remove,omitempty"` // prefixes
	// Hide lets paths go to another tree although there are znodes that stay behind, out of sight.
	Hide bool `json:"hide,omitempty"`
	// Dry changes nothing, and tells what would be done.
	Dry bool `json:"dry,omitempty"`
}

// RoutePlan is what a change of routes does.
type RoutePlan struct {
	Routes []Route `json:"-"` // afterwards
	// Effects are those on paths that go to another tree; none: all paths show the znodes that
	// they did.
	Effects []RouteEffect `json:"effects"`
}

// ChangeRoutes changes the routes of the cluster; any member may be asked. All members change at
// one place of the commit order.
//
// Where only the way of reading changes, between strong and readonly, nothing else happens. Paths
// that go to another tree are closed first: until every member has confirmed that it shows them
// to nobody, also after a restart, the other tree is not opened, so nobody ever sees two.
// Requests there are refused with tiers.ErrUnavailable meanwhile, for some tens of milliseconds.
// Znodes are not moved. Watchers there hear that the znodes are deleted, and clients connect again.
//
// Errors, with nothing changed: tiers.ErrBadArguments: a route that can't be; the cluster is at
// level 0; there are ephemerals in the replicated tree, or, without Hide, other znodes that would
// go out of sight; tiers.ErrUnavailable: a member or the leader does not answer;
// tiers.ErrReconfigInProgress. tiers.ErrUnknownOutcome: the leader was lost meanwhile: look, and
// ask again.
func (n *Node) ChangeRoutes(ctx context.Context, c RouteChange) (RoutePlan, error) {
	fail := func(err error) (RoutePlan, error) {
		return RoutePlan{}, fmt.Errorf("coord: change the routes: %w", err)
	}
	b, err := json.Marshal(routing.Change{
		Set: internalRoutes(c.Set), Remove: c.Remove, Hide: c.Hide, Dry: c.Dry,
	})
	if err != nil {
		return fail(err)
	}
	m, err := n.asMember("change the routes")
	if err != nil {
		return RoutePlan{}, err
	}
	call := &routing.ChangeRequest{Change: b}
	a, err := m.leader.Do(ctx, &peerrpc.LeaderCall{
		Method: peerrpc.MethodRoutes, Request: call,
		Local: func(ctx context.Context) *peerrpc.Reply { return m.rerouter.Change(ctx, call) },
	})
	if err != nil {
		return fail(err)
	}
	var t routing.ChangeResult
	if err := json.Unmarshal(a.Data, &t); err != nil {
		return fail(fmt.Errorf("the leader's answer is not understood: %w", err))
	}
	m.catchUp(ctx)
	effects := convertAll(t.Effects, func(e routing.Effect) RouteEffect { return RouteEffect(e) })
	return RoutePlan{Routes: publicRoutes(t.Settings.Routes), Effects: effects}, nil
}

// catchUp waits until this member has applied what the leader has just done, unless that takes
// long.
func (m *member) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerrpc.NoLeaderTimeout)
	defer cancel()
	if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
		m.log.Debug("this member does not show yet what the leader has done", "err", err)
	}
}

// RouteEffect is what a change of routes does to the paths at and below a prefix, but for those
// that have a longer one.
type RouteEffect struct {
	Prefix string `json:"prefix"`
	From   string `json:"from"` // tier
	To     string `json:"to"`
	// Hidden znodes stay in the tree that the paths leave, and are not shown any more; Ephemerals
	// of them belong to Sessions.
	Hidden     int               `json:"hidden"`
	Ephemerals int               `json:"ephemerals"`
	Sessions   []tiers.SessionID `json:"sessions,omitempty"`
	// Appear are znodes that are there already in the tree that the paths go to.
	Appear int `json:"appear"`
}
