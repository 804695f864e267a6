package agentclient

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

const (
	// adoptionDelay is how long a cluster with a new ID must continuously answer at the addresses
	// of the client's cluster before the client accepts it as a replacement.
	adoptionDelay = 5 * time.Second
	// mismatchLogInterval rate-limits warnings about peers of another cluster.
	mismatchLogInterval = time.Minute
)

// adoption tracks the client's switch from the cluster that it was restricted (pinned) to, to a
// re-created cluster with a new ID. See ADR 36.
type adoption struct {
	c          *Client       // immutable
	generation atomic.Uint32 // see tiers.Contract.Generation

	mu    sync.Mutex
	hooks []func() // guarded by mu

	// The following fields are used only by Client.run.
	candidate string    // the successor found by the last dial round
	since     time.Time // when consecutive dial rounds first found candidate
	logged    time.Time // time of the last cluster mismatch warning
}

// OnClusterChange registers f to be called when the client switches to a cluster that was
// re-created with a new ID. f runs after the client's sessions have expired and before it
// reconnects, and must not block.
func (c *Client) OnClusterChange(f func()) {
	c.adoption.mu.Lock()
	defer c.adoption.mu.Unlock()
	c.adoption.hooks = append(c.adoption.hooks, f)
}

// PreviousCluster returns the ID of the cluster that the client used before it last switched to a
// re-created one, or "" if it never did.
func (c *Client) PreviousCluster() string { return c.pin.predecessor() }

// findSuccessor decides, from the results of dialing every known address, whether a re-created
// cluster has replaced the client's cluster. It returns a handshake response from the new cluster,
// or nil. members are the addresses of the old cluster, and seeds are the configured addresses.
func findSuccessor(round []dialResult, pinned string, members, seeds []string) *protocol.Welcome {
	byCluster := make(map[string][]dialResult)
	var redirects []dialResult
	for _, d := range round {
		switch w := d.welcome; {
		case w == nil:
		case w.Cluster == "":
			redirects = append(redirects, d)
		case w.Cluster == pinned: // the pinned cluster still exists, even if it cannot serve
			return nil
		case !w.Alone && w.Err.Decode() == nil:
			byCluster[w.Cluster] = append(byCluster[w.Cluster], d)
		}
	}
	var successor *protocol.Welcome
	for _, peers := range byCluster {
		if !hasTakenOver(peers, redirects, pinned, members, seeds) {
			continue
		}
		if successor != nil {
			return nil
		}
		successor = peers[0].welcome
	}
	return successor
}

// hasTakenOver reports whether a cluster with a new ID has replaced the client's cluster: whether
// the given peers, all from the new cluster, respond at enough of the old cluster's addresses.
// The address of an instance without a vote counts if it redirects agents to those peers.
func hasTakenOver(peers, redirects []dialResult, pinned string, members, seeds []string) bool {
	var addrs, names []string
	for _, d := range peers {
		w := d.welcome
		// Accept the new cluster on the evidence of a single configured relay, because the members
		// may be reachable only through that relay.
		if w.Relayed && slices.Contains(seeds, d.addr) &&
			(w.Replaced == pinned || coversMajority(w.Members, members)) {
			return true
		}
		addrs, names = append(addrs, d.addr), append(names, w.Member)
	}
	if len(union(names)) < 2 { // several addresses may lead to one member
		return len(members) == 1 && coversMajority(addrs, seeds) && !peers[0].welcome.Relayed
	}
	instances := slices.Clone(addrs)
	for _, d := range redirects {
		if len(union(seeds)) > 1 && coversMajority(addrs, d.welcome.Members) {
			instances = append(instances, d.addr)
		}
	}
	return coversMajority(instances, seeds) || len(members) > 1 && coversMajority(addrs, members)
}

// consider is called when dialing all addresses has reached no usable member. It switches the
// client to a re-created cluster if one has replaced the old one, and reports whether it did.
func (a *adoption) consider(round []dialResult) bool {
	c := a.c
	pinned, members := c.pin.get()
	if pinned == "" || c.chunksOnly {
		return false
	}
	round, seeds := a.probeNames(round)
	a.queryRelays(round)
	switch w := findSuccessor(round, pinned, members, seeds); {
	case w == nil:
		a.candidate = ""
	case w.Cluster != a.candidate:
		a.candidate, a.since = w.Cluster, time.Now()
	case time.Since(a.since) >= adoptionDelay:
		a.adopt(w.Cluster, w.Members)
		return true
	}
	return false
}

// queryRelays asks each relay that now leads to a different cluster which cluster it used before,
// and stores the answer in Welcome.Replaced. The handshake response that the relay forwarded lacks
// that field, because a member wrote it.
func (a *adoption) queryRelays(round []dialResult) {
	c := a.c
	var work sync.WaitGroup
	defer work.Wait()
	for _, d := range round {
		if !errors.Is(d.err, errWrongCluster) || !c.connector.hasRelay(d.welcome) {
			continue
		}
		work.Go(func() {
			relay := c.connector.probe(c.ctx, d.addr, c.cfg.DialRelay).welcome
			if relay != nil && relay.Cluster == d.welcome.Cluster {
				d.welcome.Replaced = relay.Replaced
			}
		})
	}
}

// adopt switches the client to another cluster, and discards all state of the previous one. It is
// called by run while no member is connected.
func (a *adoption) adopt(cluster string, members []string) {
	c := a.c
	previous, _ := c.pin.get()
	c.log.Warn("adopting a rebuilt cluster: expiring sessions and resetting caches",
		"previous", previous, "cluster", cluster)
	a.candidate = ""
	c.connector.stopFallback()
	// Process the old cluster's queued responses before discarding its state, because they may
	// still add sessions or raise the last seen zxid.
	if c.inbox.flush(c.ctx) != nil {
		return
	}
	// Requests may depend on sessions, versions or zxids of the old cluster: never resend them.
	c.rpc.failAll(lease.ErrClusterReplaced)
	c.sessions.mu.Lock()
	sessions := slices.Collect(maps.Values(c.sessions.byGrip))
	clear(c.sessions.taken)
	c.sessions.mu.Unlock()
	for _, h := range sessions {
		c.sessions.notifyLost(h, tiers.ErrSessionExpired)
	}
	c.inbox.put(c.watches.abandonAll) // includes the watches of sessions that are served offline
	if c.inbox.flush(c.ctx) != nil {
		return
	}
	c.seen.Store(0)
	c.floor.Store(0)
	c.pin.replace(cluster, members)
	c.topology.setMembers(members, false)
	c.topology.setCluster(cluster)
	a.mu.Lock()
	hooks := a.hooks
	a.mu.Unlock()
	for _, f := range hooks {
		f()
	}
	c.watches.cachedZxid.Store(0)
	// Increment the count of cluster switches last, so that a caller that sees the new count cannot
	// read the old cluster's data from the cache.
	a.generation.Add(1)
}

// logMismatch logs a rate-limited warning if the dial reached a different cluster. It is called by
// Client.run.
func (a *adoption) logMismatch(d *dialResult) {
	if errors.Is(d.err, errWrongCluster) && d.welcome.Cluster != "" &&
		time.Since(a.logged) >= mismatchLogInterval {
		a.logged = time.Now()
		a.c.log.Warn("ignoring a peer of another cluster; this agent switches by itself once a rebuilt or recovered cluster has a quorum at a majority of its known addresses; to move it to any other cluster, restart it with an empty cache directory", "addr", d.addr, "err", d.err)
	}
}
