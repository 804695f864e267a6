package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// Group tracks an application's configuration values, and provides status, readiness checks and
// consistent snapshots for all of them. To add a value, pass the Group to [Bind] in place of the
// node:
//
//	all := config.NewGroup(node)
//	features, err := config.Bind(ctx, all, "/config/features", config.JSON)
//	...
//	if err := all.Ready(); err != nil { ... }
//
// The values of a Group share their freshness checks even if its node is a custom one. A Group is
// safe for concurrent use.
type Group struct {
	node   Node
	plans  *plans
	checks *checks

	snapshotting chan struct{} // semaphore: concurrent calls of Snapshot share one verification

	mu       sync.Mutex
	values   map[reporter]struct{} // the open values; guarded by mu
	snapshot *Snapshot             // the most recent snapshot, or nil; guarded by mu
}

// reporter is the part of Value[T] that a Group uses, independent of T.
type reporter interface {
	Status() Status
	Leave(ctx context.Context) error
	loadPointer() any
	capture() capture
	verify(c *capture, view *tiers.View, err error) error
}

// NewGroup returns an empty Group whose values are read through node.
func NewGroup(node Node) *Group {
	return &Group{
		node: node, plans: newPlans(node), checks: cmp.Or(checksOf(node), newChecks()),
		snapshotting: make(chan struct{}, 1), values: make(map[reporter]struct{}),
	}
}

// Tier implements [Node], so that a Group can be passed to [Bind].
func (g *Group) Tier() tiers.Tier { return g.node.Tier() }

// enter adds a value to the group and returns a function that removes it.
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

// Status returns the status of each open value, sorted by path.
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

// Ready returns an error if any value is older than its [WithMaxAge] limit. It ignores values
// without a limit. It also ignores invalid documents, which would otherwise make every instance of
// the application unready at the same time.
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
