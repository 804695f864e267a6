package server

import (
	"sync"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
)

// ownWatches tracks the watchers that this process uses to serve DNS, HTTP and /metrics, so that
// the status can exclude them. Its methods may be called concurrently.
type ownWatches struct {
	// mu is held while the server's own watchers add or remove watches, so that countClients can
	// subtract their number from a consistent total.
	mu  sync.Mutex
	all map[tiers.Watcher]struct{} // guarded by mu
}

// countClients returns the number of watches at node that belong to clients.
func (o *ownWatches) countClients(node *coord.Node) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := node.Stats().Watches
	for w := range o.all {
		n -= node.WatchesOf(w)
	}
	return max(n, 0) // a route change moves watches between trees without mu
}

// ownNode wraps a member for the server's internal requests, so that they do not count as client
// traffic or client watches.
type ownNode struct {
	*coord.Node
	own *ownWatches
}

// Tier implements discovery.Reader. Its requests do not count as traffic.
func (n ownNode) Tier() tiers.Tier {
	return ownTier{apptier.Below(tally.Below(n.Node.Tier())), n.own}
}

// waitingNode is an ownNode whose reads wait until the member has started. If they failed instead,
// the backoff of a watch could last for up to a second after the member has become ready.
type waitingNode struct{ ownNode }

func (n waitingNode) Tier() tiers.Tier { return entryOf(n.Node).Over(n.ownNode.Tier()) }

type ownTier struct {
	tiers.Tier
	own *ownWatches
}

func (t ownTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	t.own.mu.Lock()
	defer t.own.mu.Unlock()
	if err := t.Tier.AddWatch(path, scope, w); err != nil {
		return err
	}
	if t.own.all == nil {
		t.own.all = make(map[tiers.Watcher]struct{})
	}
	t.own.all[w] = struct{}{}
	return nil
}

func (t ownTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	t.own.mu.Lock()
	defer t.own.mu.Unlock()
	if path == "" && scope == tiers.ScopeAny {
		delete(t.own.all, w)
	}
	return t.Tier.Unwatch(w, path, scope)
}

var (
	_ tiers.CacheBypasser = ownTier{}
	_ tiers.Feeder        = ownTier{}
)

// Uncopied implements tiers.CacheBypasser.
func (t ownTier) Uncopied() tiers.Tier {
	return ownTier{tiers.Uncached(t.Tier), t.own}
}

// Feed implements tiers.Feeder.
func (t ownTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(t.Tier, q) }
