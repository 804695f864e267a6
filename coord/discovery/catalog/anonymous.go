package catalog

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// anonymousReader wraps a node so that it reads with the permissions of an unauthenticated client.
type anonymousReader struct{ discovery.Reader }

// Tier implements discovery.Reader.
func (s anonymousReader) Tier() tiers.Tier { return public{s.Reader.Tier()} }

// Alone reports whether the underlying member has lost quorum. discovery.Watcher uses it to detect
// partitions.
func (s anonymousReader) Alone() bool { return tiers.Alone(steps.NodeOf(s.Reader)) }

// ReadyErr lets a watcher detect an outage.
func (s anonymousReader) ReadyErr() error { return steps.OutageErr(s.Reader) }

var _ steps.ReadinessReporter = anonymousReader{}

// public is a tier that hides znodes that are not world-readable. Its watch events may still
// concern such znodes, but a discovery.Watcher uses an event's data only if the znode is
// world-readable.
type public struct{ tiers.Tier }

var anyone = []tiers.Identity{tiers.Anyone}

// Read reads as an unauthenticated client, and reports a protected instance as missing. A protected
// service keeps its error: a watcher would take a missing one for the loss of all its instances.
func (p public) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	q.Caller = anyone
	v, err := p.Tier.Read(ctx, q)
	if errors.Is(err, tiers.ErrNoAuth) && q.Want == tiers.WantData {
		return tiers.View{Zxid: v.Zxid},
			&tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	return v, err
}

// Uncopied implements tiers.CacheBypasser.
func (p public) Uncopied() tiers.Tier {
	return public{tiers.Uncached(p.Tier)}
}

// Feed implements tiers.Feeder. It opens the stream of changes as an unauthenticated client.
func (p public) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	q.Caller = anyone
	return tiers.FeedOf(p.Tier, q)
}
