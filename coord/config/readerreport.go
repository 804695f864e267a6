package config

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// announce tells the rollout controller which releases the last read attempt used, before the
// application acts on their values. The attempt must be repeated if it returned values of a release
// that has since been discarded, or if this host lacks permission to send reports about that
// release.
func (r *Reader) announce(ctx context.Context) error {
	for _, u := range r.uses {
		next := u.usage
		next.changes = r.last.consumed(u.release)
		next.healthy = next.healthy && slices.Equal(next.changes, u.usage.changes)
		if next.expires.IsZero() { // the previous result lapses unless Report confirms it
			next.expires = time.Now().Add(healthTTL)
		}
		u.publish(ctx, next)
		if !u.shown {
			continue
		}
		err := r.last.verifyRelease(ctx, u.release)
		if errors.Is(err, tiers.ErrNoNode) || u.denied {
			r.last.ended, err = true, tiers.ErrUnavailable
		}
		if err != nil {
			return fmt.Errorf("read staged release %s: %w", u.release.Name, err)
		}
	}
	return nil
}

// verifyRelease checks that release r is still being rolled out, and that its author was authorized
// to create and delete the znodes that it changes. Reading a release's new value performs this
// check, but listing children or testing existence does not. It returns errProtected or the errors
// of checkStaged.
func (n *round) verifyRelease(ctx context.Context, r *stage.Release) error {
	t := n.r.plans.tier
	seen := make(map[string]bool)
	for s := range n.seen {
		seen[s.path] = true
	}
	err := steps.Each(len(r.Changes), func(i int) error {
		c := r.Changes[i]
		for up := c.Path; !seen[up]; up = steps.Parent(up) {
			if up == "/" {
				return nil
			}
		}
		if c.Created && !c.Deleted && stage.CreationsAuthorized(t, c.Path) {
			return nil
		}
		open, err := steps.IsOpen(ctx, t, c.Path, n.at)
		if err != nil || open {
			return err
		}
		_, err = t.Read(ctx, tiers.Query{Path: c.Path, Want: tiers.WantStat, AtLeast: n.at})
		switch {
		case c.Deleted || errors.Is(err, tiers.ErrNoNode):
			return errProtected
		case errors.Is(err, tiers.ErrNoAuth): // the znode exists, so this is an update
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return n.r.plans.checkStaged(ctx, r, n.at)
}

// reportResult tells the rollout controller whether the application has applied the values of the
// last Read.
func (r *Reader) reportResult(ctx context.Context, u *use, ok bool) {
	if ok {
		u.setApplied(ctx, u.shown)
	}
	changes := r.last.consumed(u.release)
	u.publish(ctx, usage{changes: changes, healthy: ok && (u.shown || changes == nil)})
}

// consumed returns the indexes of the changes in release r that this read attempt has seen. Reading
// a znode's data sees any change. Listing it or its parent, or checking its existence, sees only a
// creation or a deletion.
func (n *round) consumed(r *stage.Release) (changes []int) {
	saw := func(path string, want tiers.Want) bool {
		_, ok := n.seen[readKey{path, want}]
		return ok
	}
	for i, c := range r.Changes {
		listed := saw(c.Path, tiers.WantStat) || saw(c.Path, tiers.WantChildren) ||
			saw(steps.Parent(c.Path), tiers.WantChildren)
		if saw(c.Path, tiers.WantData) || listed && (c.Created || c.Deleted) {
			changes = append(changes, i)
		}
	}
	return changes
}
