package routing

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

// customTierTimeout limits Tree.Read for tiers that may block.
const customTierTimeout = 5 * time.Second

// Tier is a tier that can enumerate its watches.
type Tier interface {
	tiers.Tier
	tiers.WatchLister
	tiers.DataWatchLister
}

// CustomTier is a tier that the application provides.
type CustomTier interface {
	Tier
	tiers.WatchCounter
}

// Tree is one separate store of znodes: the replicated tree, which strong and readonly routes
// share, the eventual tier, or a custom tier.
type Tree struct {
	Name string // of the tier that stores it
	Tier Tier
	// Read serves a query, from local state if the tier can.
	Read func(tiers.Query) (tiers.View, error)
	// Owners returns the sessions that may own ephemeral znodes in the tree.
	Owners func() []tiers.SessionID
	// WatchesOf counts the watches of one watcher.
	WatchesOf func(tiers.Watcher) int
}

// TableConfig configures a Table.
type TableConfig struct {
	Strong   *strong.Tier
	Eventual *eventual.Tier
	Custom   map[string]CustomTier // by the names that routes use
	// Zxid returns the last zxid that this member has applied to the replicated tree.
	Zxid func() tiers.Zxid
}

// Table routes each prefix to its tier. Apply and RejectAll are the callbacks of
// Agreement.Activate, whose mutex serializes them.
type Table struct {
	// Router dispatches each request to a tier according to the current routes. The pointer never
	// changes, even when the routes do.
	Router *tiers.Router

	strong   *strong.Tier
	eventual *eventual.Tier
	zxid     func() tiers.Zxid
	trees    []*Tree // constant
	sessions *sessions.Manager
	// readonly has one readonly tier for each MaxStaleness in use, so that a route keeps its tier
	// when other routes change.
	readonly map[time.Duration]*readonly.Tier
	changed  broadcast
	hidden   broadcast

	importer     eventual.Importer
	transferring sync.Mutex // serializes transferWatches
}

// NewTable returns a table with the routes of s. It returns ErrNoTier if a tier is missing. Call
// SetSessions before Apply.
func NewTable(c TableConfig, s *Settings) (*Table, error) {
	r := &Table{
		strong: c.Strong, eventual: c.Eventual, zxid: c.Zxid,
		importer: c.Eventual.Importer(),
		readonly: make(map[time.Duration]*readonly.Tier),
	}
	r.addTrees(c.Custom)
	root, routes, err := r.buildRoutes(s)
	if err == nil {
		r.Router, err = tiers.NewRouter(root, routes...)
	}
	if err != nil {
		return nil, fmt.Errorf("coord: %w", err)
	}
	return r, nil
}

// SetSessions supplies the session table, which is built on top of the Router.
func (r *Table) SetSessions(s *sessions.Manager) { r.sessions = s }

// Trees returns the strong tree, the eventual tree, and then the custom trees by name. The caller
// must not modify them.
func (r *Table) Trees() []*Tree { return r.trees }

// Changed returns a channel that is closed at the next change of the routes.
func (r *Table) Changed() <-chan struct{} { return r.changed.wait() }

// Hidden returns a channel that is closed the next time that paths switch to another tree without
// their znodes.
func (r *Table) Hidden() <-chan struct{} { return r.hidden.wait() }

func (r *Table) addTrees(custom map[string]CustomTier) {
	read := func(t tiers.Tier) func(tiers.Query) (tiers.View, error) {
		return func(q tiers.Query) (tiers.View, error) {
			ctx, cancel := context.WithTimeout(context.Background(), customTierTimeout)
			defer cancel()
			return t.Read(ctx, q)
		}
	}
	r.trees = []*Tree{
		{TierStrong, r.strong, r.strong.ReadLocal, r.StrongOwners, r.strong.WatchesOf},
		{TierEventual, r.eventual, read(r.eventual), r.eventual.Owners, r.eventual.WatchesOf},
	}
	for _, name := range slices.Sorted(maps.Keys(custom)) {
		t := custom[name]
		r.trees = append(r.trees, &Tree{name, t, read(t), r.hostedSessions, t.WatchesOf})
	}
}

// treeOf returns the Tree that stores a route's znodes, or nil if the route's tier is not
// configured on this member.
func (r *Table) treeOf(of Route) *Tree {
	for _, t := range r.trees {
		if t.Name == treeName(of) {
			return t
		}
	}
	return nil
}

// StrongOwners returns the sessions that own ephemeral znodes in the replicated tree.
func (r *Table) StrongOwners() (ids []tiers.SessionID) {
	r.strong.EachSession(func(s strong.Session, _ time.Time) {
		if s.Ephemerals > 0 {
			ids = append(ids, s.ID)
		}
	})
	return ids
}

// hostedSessions returns the sessions that this member hosts.
func (r *Table) hostedSessions() (ids []tiers.SessionID) {
	r.sessions.Each(func(id tiers.SessionID, _ time.Duration, _ time.Time) {
		ids = append(ids, id)
	})
	return ids
}

// SessionTrees returns the trees, other than the replicated one, in which sessions can own
// ephemeral znodes.
func (r *Table) SessionTrees() (ts []sessions.Tree) {
	for _, t := range r.trees {
		if t.Tier != r.strong && t.Tier.Contract("/").Ephemeral {
			ts = append(ts, sessions.Tree{
				Name: t.Name, Tier: t.Tier, Required: t.Tier == r.eventual,
			})
		}
	}
	return ts
}

// Apply switches the routes and the session timeouts from the old settings to the new ones.
func (r *Table) Apply(was, now *Settings) error {
	root, routes, err := r.buildRoutes(now)
	if err == nil {
		err = r.eventual.SetMounts(now.eventualMounts())
	}
	if err == nil {
		r.prepareMove(was, now)
		err = r.Router.Reroute(root, routes...)
	}
	if err != nil {
		return fmt.Errorf("coord: change the routes: %w", err)
	}
	r.sessions.SetTimeouts(now.MinSessionTimeout, now.MaxSessionTimeout)
	if was.Move != nil && (now.Move == nil || len(now.Closed) == 0) {
		r.Router.GuardWrites(nil)
	}
	switch {
	case SameTrees(was.Routes, now.Routes):
	case now.switched():
		r.transferWatches(now.Move, true)
	default:
		r.moveWatches(was, now)
		r.hidden.signal()
	}
	if len(differences(was.Routes, now.Routes, sameReads)) > 0 ||
		was.hasOwnRoute() != now.hasOwnRoute() {
		r.changed.signal()
	}
	return nil
}

// RejectAll makes every request fail with the given error.
func (r *Table) RejectAll(why error) {
	// Ignore the error, because Reroute cannot fail when it is given no routes to validate.
	_ = r.Router.Reroute(&unavailableTier{why})
}

// buildRoutes resolves the routes of s to tiers. It returns ErrNoTier if one is missing.
func (r *Table) buildRoutes(s *Settings) (root tiers.Tier, routes []tiers.Route, err error) {
	closed, closedPaths := &unavailableTier{errRouteChanging}, s.Closed
	if s.Move != nil {
		closedPaths = nil // prepareMove rejects their writes
	}
	for _, x := range s.Routes {
		t, err := r.tierOf(x)
		if err != nil {
			return nil, nil, err
		}
		if slices.Contains(closedPaths, x.Prefix) {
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
	for _, p := range closedPaths { // prefixes that only the pending routes have
		if !slices.ContainsFunc(s.Routes, func(r Route) bool { return r.Prefix == p }) {
			routes = append(routes, tiers.Route{Prefix: p, Tier: closed})
		}
	}
	return root, routes, nil
}

// errRouteChanging is the error for a path that is temporarily blocked while a route change
// switches it to another tier.
var errRouteChanging = fmt.Errorf("%w: the route for this path is being changed: retry in a moment",
	tiers.ErrUnavailable)

func (r *Table) tierOf(x Route) (tiers.Tier, error) {
	t := r.treeOf(x)
	if t == nil {
		return nil, noTier(x)
	}
	if x.Tier != TierReadonly {
		return t.Tier, nil
	}
	c := r.readonly[x.MaxStaleness]
	if c == nil {
		c = readonly.New(r.strong, r.strong, readonly.Options{MaxStaleness: x.MaxStaleness})
		r.readonly[x.MaxStaleness] = c
	}
	return c, nil
}

// broadcast wakes all goroutines that wait for the next occurrence of an event.
type broadcast struct {
	mu   sync.Mutex
	next chan struct{} // guarded by mu; nil if there are no waiters
}

func (b *broadcast) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *broadcast) signal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}
