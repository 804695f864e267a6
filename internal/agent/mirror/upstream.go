package mirror

import (
	"slices"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/tiers"
)

// Upstream is the agent's connection to a member, as the cache uses it. [agentclient.Client]
// documents the methods. Only tests have other implementations.
type Upstream interface {
	tiers.Tier
	tiers.Feeder
	tiers.PartsReader

	// The cluster.

	Zxid() tiers.Zxid
	Prefixes() []string
	Whereabouts() (cluster string, members []string)
	Quarantines() uint32
	OnClusterChange(f func())

	// The state of the connection.

	Connectivity() agentclient.Connectivity
	Cut() bool
	Alone() bool
	FeedsOnly() bool
	HasRelay() bool
	ReplicaUnavailable() bool
	AvoidStale(newest func(instance uint64) tiers.Zxid)

	// The watches at the member.

	ObserveEvents(f func(w tiers.Watcher, ev tiers.Event, resync bool))
	IsOrdered(w tiers.Watcher) bool
	OrderedPaths() []string
	EachDataWatch(f func(w tiers.Watcher, path string))
	JoinWatch(q tiers.Query, stat tiers.Stat) bool
	ResumeWatch(r agentclient.Resumption)
	Covers(z tiers.Zxid) bool
	RecordServed(z tiers.Zxid)
	Correct(ev tiers.Event)
	Invalidator(root string, since tiers.Zxid) func()

	// The sessions and their requests.

	HasLease(id tiers.SessionID) bool
	FailSession(id tiers.SessionID)
	CancelRead(p *tiers.Pending)
}

var _ Upstream = (*agentclient.Client)(nil)

// upstream adds the conditions that the cache derives from an Upstream.
type upstream struct{ Upstream }

// online reports whether a member is connected, or was a moment ago.
func (u upstream) online() bool { return u.Connectivity() == agentclient.Online }

// offline reports whether no source can bring the subtrees of the replicated tree, or those of
// other trees, up to the positions that clients have seen. They are then served regardless of marks
// and barriers, because one lost batch would otherwise make them unreadable for the whole outage.
// Lock holders are the exception; see Tier.fallbackNeed.
func (u upstream) offline(replicated bool) bool {
	return u.Connectivity() == agentclient.Offline || replicated && u.ReplicaUnavailable()
}

// noQuorumReachable reports whether the disk cache may be served. A member that has restarted
// without a quorum can neither update the cache nor serve its reads.
func (u upstream) noQuorumReachable() bool { return u.Cut() || u.Alone() }

// inOutage reports whether the agent is offline or reaches no quorum.
func (u upstream) inOutage() bool {
	return u.Connectivity() == agentclient.Offline || u.noQuorumReachable()
}

// isReplicated reports whether the zxids at path belong to the Raft-replicated tree.
func (u upstream) isReplicated(path string) bool { return u.Contract(path).ReplicatedZxids }

// spansRoutes reports whether another route begins below path. Members provide no change feed for
// such a subtree.
func (u upstream) spansRoutes(path string) bool {
	return slices.ContainsFunc(u.Prefixes(), func(prefix string) bool {
		return prefix != path && tiers.AtOrBelow(prefix, path)
	})
}

// containsRoute reports whether path cannot be cached because another route begins below it. The
// implicit route of tiers.OwnPath does not count, because members serve a feed that contains it.
func (u upstream) containsRoute(path string) bool {
	return slices.ContainsFunc(u.Prefixes(), func(prefix string) bool {
		return prefix != path && prefix != tiers.OwnPath && tiers.AtOrBelow(prefix, path)
	})
}

// spansTrees reports whether a route of another tree begins below path.
func (u upstream) spansTrees(path string) bool {
	own := u.Contract(path)
	return slices.ContainsFunc(u.Prefixes(), func(prefix string) bool {
		c := u.Contract(prefix)
		sameTree := c.ReplicatedZxids && own.ReplicatedZxids || c.Tier == own.Tier
		return tiers.AtOrBelow(prefix, path) && !sameTree
	})
}

// clusterID returns the ID of the connected cluster, or "" if no member has reported it.
func (u upstream) clusterID() string {
	id, _ := u.Whereabouts()
	return id
}
