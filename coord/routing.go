package coord

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/readonly"
	"github.com/strata-coord/strata/tiers/strong"
)

// routing gives each prefix its tier. The mutex of the agreement guards it.
type routing struct {
	strong   *strong.Tier
	eventual *eventual.Tier
	trees    []*tree // constant
	router   *tiers.Router
	sessions *sessions.Manager
	// copies are the readonly tiers by their bound: one stays the same when routes change.
	copies map[time.Duration]*readonly.Tier
	told   bell // rings when the routes have changed
}

// tree is one that routes can lead to.
type tree struct {
	name string // of the tier that keeps it, as in Route.Tier
	tier watchKeeper
	// read answers from this member's memory if the tier can.
	read func(tiers.Query) (tiers.View, error)
	// owners are the sessions that may have ephemerals in it.
	owners func() []tiers.SessionID
	// watchesOf counts the watches of one watcher.
	watchesOf func(tiers.Watcher) int
}

// watchKeeper is a tier that can tell its watches.
type watchKeeper interface {
	tiers.Tier
	tiers.WatchLister
	tiers.DataWatchLister
}

// newRouting makes the router for settings. Errors: ErrNoTier; a prefix that is no clean path.
func newRouting(
	s *strong.Tier, e *eventual.Tier, own map[string]tiers.Tier, settings *ClusterSettings,
) (*routing, error) {
	r := &routing{strong: s, eventual: e, copies: make(map[time.Duration]*readonly.Tier)}
	r.addTrees(own)
	root, routes, err := r.routesOf(settings)
	if err == nil {
		r.router, err = tiers.NewRouter(root, routes...)
	}
	if err != nil {
		return nil, fmt.Errorf("coord: %w", err)
	}
	return r, nil
}

// addTrees fills in trees. Those of the program come last, by name.
func (r *routing) addTrees(own map[string]tiers.Tier) {
	read := func(t tiers.Tier) func(tiers.Query) (tiers.View, error) {
		return func(q tiers.Query) (tiers.View, error) {
			ctx, cancel := context.WithTimeout(context.Background(), programTierTimeout)
			defer cancel()
			return t.Read(ctx, q)
		}
	}
	r.trees = []*tree{
		{TierStrong, r.strong, r.strong.ReadLocal, r.strongOwners,
			func(w tiers.Watcher) int { return strong.WatchesOf(r.strong, w) }},
		{TierEventual, r.eventual, read(r.eventual), r.eventual.Owners, r.eventual.WatchesOf},
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		t := &programTier{Tier: own[name], name: name, zxid: replicated{Tier: r.strong}.Zxid}
		r.trees = append(r.trees, &tree{name, t, read(t), r.hosted, t.WatchesOf})
	}
}

// programTierTimeout bounds how long commands wait for a tier of the program's.
const programTierTimeout = 5 * time.Second

// tree returns that of a route; nil: this member has none of that name.
func (r *routing) tree(of Route) *tree {
	for _, t := range r.trees {
		if t.name == of.tree() {
			return t
		}
	}
	return nil
}

func (r *routing) strongOwners() (ids []tiers.SessionID) {
	r.strong.EachSession(func(s strong.Session, _ time.Time) {
		if s.Ephemerals > 0 {
			ids = append(ids, s.ID)
		}
	})
	return ids
}

// hosted returns the sessions that are kept at this member.
func (r *routing) hosted() (ids []tiers.SessionID) {
	r.sessions.Each(func(id tiers.SessionID, _ time.Duration, _ time.Time) {
		ids = append(ids, id)
	})
	return ids
}

// sessionTrees are the trees besides the replicated one in which sessions can own ephemerals.
func (r *routing) sessionTrees() (ts []sessions.Tree) {
	for _, t := range r.trees {
		if t.tier != r.strong && t.tier.Contract("/").Ephemeral {
			ts = append(ts, sessions.Tree{
				Name: t.name, Tier: t.tier, Required: t.tier == r.eventual,
			})
		}
	}
	return ts
}

// bell lets many wait for the next time that something happens.
type bell struct {
	mu   sync.Mutex
	next chan struct{} // guarded by mu; nil: nobody waits
}

func (b *bell) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *bell) tell() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// Rerouted is closed the next time that the routes of this member change. Listeners that serve
// clients over connections, and find no SameTrees, let them connect again, so that they read anew,
// and arm their watches there.
func (n *Node) Rerouted() <-chan struct{} { return of(n, (*member).rerouted) }

func (m *member) rerouted() <-chan struct{} { return m.routing.told.wait() }

// hasOwnRoute tells whether tiers.OwnPath has its readonly route, besides those of Routes. Settings
// are decided from level 1 on: members of release 0.1.0 don't know that route.
func (s *ClusterSettings) hasOwnRoute() bool {
	return s.Revision > 0 && !slices.ContainsFunc(s.Routes, func(r Route) bool {
		return r.Prefix == tiers.OwnPath
	})
}

// takeOver routes the tiers by settings, and has sessions follow their timeouts. The agreement
// calls it.
func (r *routing) takeOver(was, now *ClusterSettings) error {
	root, routes, err := r.routesOf(now)
	if err == nil {
		err = r.eventual.SetMounts(mountsOf(now.Routes))
	}
	if err == nil {
		err = r.router.Reroute(root, routes...)
	}
	if err != nil {
		return fmt.Errorf("coord: change the routes: %w", err)
	}
	r.sessions.SetTimeouts(now.MinSessionTimeout, now.MaxSessionTimeout)
	if !SameTrees(was.Routes, now.Routes) {
		r.moveWatches(was.Routes, now.Routes)
	}
	if len(differences(was.Routes, now.Routes, sameReads)) > 0 ||
		was.hasOwnRoute() != now.hasOwnRoute() {
		r.told.tell()
	}
	return nil
}

// showNothing refuses every path. The agreement calls it.
func (r *routing) showNothing(why error) {
	// A router takes any tier for its root.
	_ = r.router.Reroute(&refusing{why})
}

// routesOf are the tiers of settings. Error: ErrNoTier.
func (r *routing) routesOf(s *ClusterSettings) (root tiers.Tier, routes []tiers.Route, err error) {
	closed := &refusing{errRouteChanges}
	for _, x := range s.Routes {
		t, err := r.tierOf(x)
		if err != nil {
			return nil, nil, err
		}
		if slices.Contains(s.Closed, x.Prefix) {
			t = closed
		}
		if x.Prefix == "/" {
			root = t
		} else {
			routes = append(routes, tiers.Route{Prefix: x.Prefix, Tier: t})
		}
	}
	if s.hasOwnRoute() {
		own, err := r.tierOf(Route{Prefix: tiers.OwnPath, Tier: TierReadonly})
		if err != nil {
			return nil, nil, err
		}
		routes = append(routes, tiers.Route{Prefix: tiers.OwnPath, Tier: own})
	}
	for _, p := range s.Closed { // those that only the new routes have
		if !slices.ContainsFunc(s.Routes, func(r Route) bool { return r.Prefix == p }) {
			routes = append(routes, tiers.Route{Prefix: p, Tier: closed})
		}
	}
	return root, routes, nil
}

// errRouteChanges: the path goes to another tree, and will be there in a moment.
var errRouteChanges = fmt.Errorf("%w: the route of this path is being changed: try again",
	tiers.ErrUnavailable)

func (r *routing) tierOf(x Route) (tiers.Tier, error) {
	t := r.tree(x)
	if t == nil {
		return nil, noTier(x)
	}
	if x.Tier != TierReadonly {
		return t.tier, nil
	}
	c := r.copies[x.MaxStaleness]
	if c == nil {
		c = readonly.New(r.strong, r.strong, readonly.Options{MaxStaleness: x.MaxStaleness})
		r.copies[x.MaxStaleness] = c
	}
	return c, nil
}

// mountsOf are the prefixes of the eventual tier.
func mountsOf(routes []Route) (mounts []string) {
	for _, r := range routes {
		if r.Tier == TierEventual {
			mounts = append(mounts, r.Prefix)
		}
	}
	return mounts
}
