package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Group knows all values of a program, for its metrics and its readiness. Values are bound to it as
// to its node:
//
//	all := config.NewGroup(node)
//	features, err := config.Bind(ctx, all, "/config/features", config.JSON)
//	...
//	if err := all.Ready(); err != nil { ... }
//
// Together they ask less of the cluster than each for itself: see look. Its methods may be called
// concurrently.
type Group struct {
	node  Node
	plans *plans

	snapshotting chan struct{} // semaphore: concurrent calls of Snapshot share one verification

	mu       sync.Mutex
	values   map[reporter]struct{} // those that are open. Guarded by mu
	snapshot *Snapshot             // the latest, or nil. Guarded by mu
}

// reporter is a Value, of whatever type.
type reporter interface {
	Status() Status
	confirm(c *tiers.Contract, asOf time.Time)
	loadPointer() any
	capture() capture
	verify(ctx context.Context, c *capture) error
}

// NewGroup returns an empty group of values that are bound to node.
func NewGroup(node Node) *Group {
	return &Group{node: node, plans: newPlans(node), values: make(map[reporter]struct{}),
		snapshotting: make(chan struct{}, 1)}
}

// Tier makes the group a Node.
func (g *Group) Tier() tiers.Tier { return g.node.Tier() }

// enter adds a value until leave is called.
func (g *Group) enter(v reporter) (leave func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.values[v] = struct{}{}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.values, v)
	}
}

// confirm tells all values on routes with that contract that they are as of that time, unless they
// have heard otherwise.
func (g *Group) confirm(c *tiers.Contract, asOf time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for v := range g.values {
		v.confirm(c, asOf)
	}
}

// Status tells of each open value how far it can be trusted, sorted by path.
func (g *Group) Status() []Status {
	g.mu.Lock()
	all := make([]Status, 0, len(g.values))
	for v := range g.values {
		all = append(all, v.Status())
	}
	g.mu.Unlock()
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.Path, b.Path) })
	return all
}

// Ready is nil unless a value is older than its WithMaxAge allows. Values without one, and bad
// documents, don't count: all programs would see them at once, and none would be ready.
func (g *Group) Ready() error {
	var old []error
	for _, s := range g.Status() {
		switch {
		case s.Expired && s.Err != nil:
			old = append(old, s.Err)
		case s.Expired:
			old = append(old, fmt.Errorf("%s: %w", s.Path, tiers.ErrStale))
		}
	}
	return errors.Join(old...)
}
