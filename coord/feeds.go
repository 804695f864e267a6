package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

var (
	// errNoFeeds matches tiers.ErrUnavailable, because the routes can change.
	errNoFeeds = fmt.Errorf("%w: change feeds are %w, or another route begins below the path",
		tiers.ErrUnavailable, tiers.ErrContract)
	errFeedRerouted = fmt.Errorf("%w: a route change has switched the subtree to another tier",
		tiers.ErrUnavailable)
)

// Feed opens a stream of changes to the subtree at q.Path, from which an agent fills its cache. It
// fails if the path's tier does not support feeds, or if another route is mounted below q.Path. The
// agent then reads from the member instead of caching.
func (m *member) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	return m.feedOf(m.treeOf(q.Path), q)
}

// treeOf returns the tier that stores the znode at path.
func (m *member) treeOf(path string) tiers.Tier {
	_, t := m.table.Router.Route(path)
	return tiers.TreeOf(t)
}

func (m *member) feedOf(tree tiers.Tier, q tiers.FeedQuery) (tiers.Feed, error) {
	feeder, ok := tree.(tiers.Feeder)
	for _, r := range m.settings().Routes {
		ok = ok && (r.Prefix == q.Path || !tiers.AtOrBelow(r.Prefix, q.Path))
	}
	if !ok {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: errNoFeeds}
	}
	return feeder.Feed(q)
}

// localFeeder serves the change feeds of the member's own application. They end when part of their
// subtree switches to another tree, as an agent's feeds do.
type localFeeder struct{ m *member }

// Feed implements tiers.Feeder.
func (l localFeeder) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	tree := l.m.treeOf(q.Path)
	feed, err := l.m.feedOf(tree, q)
	if err != nil {
		return nil, err
	}
	return &localFeed{feed, l.m, q.Path, tree}, nil
}

type localFeed struct {
	tiers.Feed

	m    *member
	path string
	tree tiers.Tier
}

// Next checks the routes after each batch, so that it never reports the deletion of the znodes that
// a move has left behind. An idle feed has periodic batches.
func (f *localFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	if !f.m.caughtUp() && f.m.table.Router.Contract(f.path).Linearizable {
		ctx = sideband.WithholdSavedState(ctx) // the strong tier's feeds serve both kinds of route
	}
	b, err := f.Feed.Next(ctx)
	if err == nil && f.isRerouted() {
		return nil, &tiers.OpError{Op: "feed", Path: f.path, Err: errFeedRerouted}
	}
	return b, err
}

// isRerouted reports whether another tree now stores any part of the feed's subtree.
func (f *localFeed) isRerouted() bool {
	for _, r := range f.m.agreement.Current().Routes {
		if tiers.AtOrBelow(r.Prefix, f.path) && f.m.treeOf(r.Prefix) != f.tree {
			return true
		}
	}
	return f.m.treeOf(f.path) != f.tree
}
