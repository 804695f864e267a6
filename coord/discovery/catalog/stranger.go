package catalog

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// stranger is a node as seen by those who have no rights of their own.
type stranger struct{ discovery.Reader }

// Tier implements discovery.Reader.
func (s stranger) Tier() tiers.Tier { return public{s.Reader.Tier()} }

// Alone is that of a member: see discovery.Watcher.
func (s stranger) Alone() bool { return tiers.Alone(s.Reader) }

// public is a tree without what some may not read. Events of it can have more: a watcher reads what
// it is told of, unless everybody may.
type public struct{ tiers.Tier }

var anyone = []tiers.Identity{tiers.Anyone}

// Read answers as if there were no znodes that some may not read.
func (p public) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	q.Caller = anyone
	v, err := p.Tier.Read(ctx, q)
	if errors.Is(err, tiers.ErrNoAuth) {
		return tiers.View{Zxid: v.Zxid},
			&tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	return v, err
}

// Uncopied implements tiers.CacheBypasser.
func (p public) Uncopied() tiers.Tier {
	return public{tiers.Uncopied(p.Tier)}
}

// Feed implements tiers.Feeder. Like Read, it discards the caller's identities.
func (p public) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	q.Caller = anyone
	return tiers.FeedOf(p.Tier, q)
}
