package mirror

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// maxRelayedCopies is the maximum number of subtrees that a relay caches on behalf of other agents.
// It stays well below the 4,096 feeds that a member allows per connection.
const maxRelayedCopies = 2048

var errNotCached = fmt.Errorf("%w: the relay's cache does not have the whole subtree",
	tiers.ErrUnavailable)

// RelayFeeder returns the source of the change feeds that a relay serves to other agents.
func (t *Tier) RelayFeeder() tiers.Feeder { return relayFeeder{t} }

type relayFeeder struct{ t *Tier }

// Feed opens a feed from the cache. It returns errNotCached unless the whole subtree is cached
// within initialLoadTimeout.
func (r relayFeeder) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	m, refusal := r.t.mirror, &tiers.OpError{Op: "feed", Path: q.Path, Err: errNotCached}
	if !tiers.ValidPath(q.Path) || m.find(q.Path) == nil && len(m.allCopies()) >= maxRelayedCopies {
		return nil, refusal
	}
	ctx, cancel := context.WithTimeout(context.Background(), initialLoadTimeout)
	defer cancel()
	if c := r.t.relayCopy(q.Path); c == nil || !c.Wait(ctx) || !c.isWhole() {
		return nil, refusal
	}
	return m.Feed(q)
}

// relayCopy returns the cached subtree from which a relay can stream the changes of path to other
// agents, and starts caching it if necessary. While no quorum is reachable, it prefers a subtree
// that is stored on disk. It returns nil if the cache is full.
func (t *Tier) relayCopy(path string) *Copy {
	if c := t.findOrLoad(path); c != nil && c != t.mirror.find(path) {
		return c // it encloses a subtree that has not been loaded
	}
	t.coalesce(path)
	c := t.mirror.use(path)
	if c != nil && c.path != path && t.up.online() {
		// A larger subtree cannot be served to other agents if ACLs hide part of it from this
		// process. Try caching only path, where nothing may be hidden.
		if c.coalesced && !c.isReady() || c.isReady() && !c.isWhole() {
			return t.mirror.useSeparately(path)
		}
	}
	return c
}
