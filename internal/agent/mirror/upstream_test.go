package mirror

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/store/watch"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// healthyUpstream has the methods of an Upstream that is online, and shares no watches.
type healthyUpstream struct{}

func (healthyUpstream) ReadsParts() bool                { return false }
func (healthyUpstream) Whereabouts() (string, []string) { return "", nil }
func (healthyUpstream) Quarantines() uint32             { return 0 }
func (healthyUpstream) OnClusterChange(func())          {}

func (healthyUpstream) Connectivity() agentclient.Connectivity { return agentclient.Online }
func (healthyUpstream) Cut() bool                              { return false }
func (healthyUpstream) Alone() bool                            { return false }
func (healthyUpstream) FeedsOnly() bool                        { return false }
func (healthyUpstream) HasRelay() bool                         { return false }
func (healthyUpstream) ReplicaUnavailable() bool               { return false }
func (healthyUpstream) AvoidStale(func(uint64) tiers.Zxid)     {}

func (healthyUpstream) ObserveEvents(func(tiers.Watcher, tiers.Event, bool)) {}
func (healthyUpstream) IsOrdered(tiers.Watcher) bool                         { return false }
func (healthyUpstream) OrderedPaths() []string                               { return nil }
func (healthyUpstream) EachDataWatch(func(tiers.Watcher, string))            {}
func (healthyUpstream) JoinWatch(tiers.Query, tiers.Stat) bool               { return false }
func (healthyUpstream) ResumeWatch(agentclient.Resumption)                   {}
func (healthyUpstream) Covers(tiers.Zxid) bool                               { return true }
func (healthyUpstream) RecordServed(tiers.Zxid)                              {}
func (healthyUpstream) Correct(tiers.Event)                                  {}
func (healthyUpstream) Invalidator(string, tiers.Zxid) func()                { return func() {} }

func (healthyUpstream) HasLease(tiers.SessionID) bool { return false }
func (healthyUpstream) FailSession(tiers.SessionID)   {}
func (healthyUpstream) CancelRead(*tiers.Pending)     {}

// connectivityOf returns the state that follows from the Cut and FeedsOnly methods of a fake.
func connectivityOf(u Upstream) agentclient.Connectivity {
	switch {
	case u.Cut():
		return agentclient.Offline
	case u.FeedsOnly():
		return agentclient.FailingOver
	}
	return agentclient.Online
}

// fakeUpstream adapts an in-memory tree to Upstream, and counts the reads that reach it.
type fakeUpstream struct {
	tiers.Tier // with sessions
	healthyUpstream

	tree    *memtier.Tier
	reads   atomic.Int64
	ordered sync.Map // the watchers that have set a one-shot watch
}

func (f *fakeUpstream) Zxid() tiers.Zxid                           { return f.tree.Zxid() }
func (f *fakeUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return f.tree.Feed(q) }

func (f *fakeUpstream) Scans(string) bool { return true }

func (f *fakeUpstream) Prefixes() []string { return []string{"/other/route", "/"} }

func (f *fakeUpstream) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	f.reads.Add(1)
	if q.Watch != nil && watch.OneShot(q.Watch.Scope) {
		f.ordered.Store(q.Watch.Watcher, true)
	}
	return f.Tier.Read(ctx, q)
}

func (f *fakeUpstream) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if watch.OneShot(scope) {
		f.ordered.Store(w, true)
	}
	return f.Tier.AddWatch(path, scope, w)
}

func (f *fakeUpstream) IsOrdered(w tiers.Watcher) bool {
	_, ordered := f.ordered.Load(w)
	return ordered
}

// feedUpstream is the Upstream of a Mirror without a Tier, which needs only feeds.
type feedUpstream struct {
	tiers.Tier // nil
	healthyUpstream

	source   tiers.Feeder
	agent    []tiers.Identity
	eventual bool
	cluster  string
	cut      func() bool
	seen     atomic.Int64 // the result of Zxid
}

// feedsOf returns an upstream that reads the feeds of source with the given identities.
func feedsOf(source tiers.Feeder, agent ...tiers.Identity) *feedUpstream {
	return &feedUpstream{source: source, agent: agent, cut: func() bool { return false }}
}

func (u *feedUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	q.Caller = u.agent
	return u.source.Feed(q)
}

func (u *feedUpstream) Contract(string) tiers.Contract {
	return tiers.Contract{ReplicatedZxids: !u.eventual}
}

func (u *feedUpstream) Zxid() tiers.Zxid                { return tiers.Zxid(u.seen.Load()) }
func (u *feedUpstream) Prefixes() []string              { return nil }
func (u *feedUpstream) Whereabouts() (string, []string) { return u.cluster, []string{"m:1"} }
func (u *feedUpstream) Cut() bool                       { return u.cut() }
