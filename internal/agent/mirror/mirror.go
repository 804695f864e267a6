package mirror

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

// Config configures a [Mirror]. Only Source is required.
type Config struct {
	Source tiers.Feeder
	// Caller is the identity with which the source is read. Znodes that it may not read are not
	// cached.
	Caller []tiers.Identity
	// Own lets every local reader read the cache with the ACL permissions of the Caller identities,
	// in addition to its own. If false, the cache serves a znode only to readers that its ACL
	// admits.
	Own bool
	// Replicated reports whether the zxids at a path belong to the Raft-replicated tree. If nil,
	// all paths are assumed to.
	Replicated func(path string) bool
	// Zxid returns the highest zxid of the replicated tree that this process has seen. Reads of
	// subtrees outside the replicated tree report it as View.Zxid.
	Zxid func() tiers.Zxid
	// Room limits the total size, in bytes, of the subtrees that are cached on demand by
	// [Mirror.Use]. Zero means no limit.
	Room int64
	// Idle is how long an unused subtree that was cached on demand is retained. Zero means
	// indefinitely.
	Idle time.Duration
	// Disk persists the cache across restarts. If nil, the cache is held in memory only. The
	// callbacks below (Home, Cut and Moved) track which cluster the stored data belongs to and when
	// it may be served.
	Disk *disk.Disk
	// Home returns the source's cluster and the identity with which it is read. If nil, they are
	// unknown.
	Home func() disk.Cluster
	// Cut reports whether the source is unreachable or has no quorum, in which case data loaded from
	// disk is served. If nil, the source is always considered reachable.
	Cut func() bool
	// Moved is called when the source turns out to belong to a different cluster than before.
	Moved func()
	// Pause returns the delay before a failed change feed is reopened, which must be less than its
	// argument. If nil, the delay is random, so that caches that lost the same source do not all
	// reconnect at once.
	Pause  func(most time.Duration) time.Duration
	Logger *slog.Logger
}

// Mirror is an in-memory cache of subtrees of one remote znode tree, its source. Its methods are
// safe for concurrent use.
type Mirror struct {
	cfg   Config
	log   *slog.Logger
	clock *sleepclock.Clock
	hub   *watch.Hub
	shown atomic.Int64 // the highest zxid passed to Shown
	saver *saver
	ctx   context.Context
	stop  context.CancelFunc
	work  sync.WaitGroup

	// lagging is signaled when a subtree may be behind a position that a session has seen.
	lagging notify.Signal
	// foundServices is signaled by each update of a subtree that may hold services.
	foundServices notify.Signal
	// misses holds the next miss for Tier.trackProgress. It is nil without a Tier.
	misses chan positionMiss
	// offline is Tier.offline. Without a Tier, the source always counts as online.
	offline func(replicated bool) bool
	// notifying is called before a watcher receives an event that shows the given commit. A Tier
	// replaces it.
	notifying func(tiers.Watcher, tiers.Zxid)

	// The following hooks are set by a Tier before it caches the first subtree. They are nil
	// without a Tier.
	evicted  func(*Copy)     // takes over the watches of an evicted subtree
	prefixes func() []string // see Upstream.Prefixes
	// spansTrees is Tier.spansTrees.
	spansTrees func(path string) bool
	// watchedUpstream returns the paths of the watches at the member. It is guarded by mu.
	watchedUpstream func() []string
	// corrected receives the events that repair data from a diverged replica. It must not block.
	corrected func(tiers.Event)

	// firing serializes event delivery, so that a watcher receives one event at a time. It must be
	// acquired before Copy.mu.
	firing sync.Mutex

	// mu is held exclusively to add and remove cached subtrees, and is shared by their readers. It
	// must be acquired after firing and before Copy.mu.
	mu      sync.RWMutex
	copies  paths.Index[*Copy]   // cached subtrees, indexed for prefix lookups; guarded by mu
	all     map[string]*Copy     // the same subtrees, by root path; guarded by mu
	refused map[string]time.Time // when each rejected path may be cached again; guarded by mu
	nested  bool                 // some cached subtrees have overlapped; guarded by mu

	moving  sync.Mutex
	cluster string // the cluster that the source last changed to; guarded by moving

	generation atomic.Uint32 // counts calls of reset
	updates    atomic.Uint64 // counts the updates that have advanced a subtree; see Copy.lastUpdate
}

var _ tiers.Feeder = (*Mirror)(nil)

// New returns an empty Mirror. The caller must call [Mirror.Close].
func New(cfg Config) *Mirror {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Replicated == nil {
		cfg.Replicated = func(string) bool { return true }
	}
	if cfg.Zxid == nil {
		cfg.Zxid = func() tiers.Zxid { return 0 }
	}
	if cfg.Home == nil {
		cfg.Home = func() disk.Cluster { return disk.Cluster{} }
	}
	if cfg.Cut == nil {
		cfg.Cut = func() bool { return false }
	}
	if cfg.Pause == nil {
		cfg.Pause = rand.N[time.Duration]
	}
	m := &Mirror{
		cfg: cfg, log: cfg.Logger, clock: sleepclock.System(), hub: watch.New(),
		all: make(map[string]*Copy), refused: make(map[string]time.Time),
		lagging: notify.NewSignal(), foundServices: notify.NewSignal(),
		offline: func(bool) bool { return false }, notifying: func(tiers.Watcher, tiers.Zxid) {},
	}
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.saver = newSaver(m)
	if cfg.Idle > 0 {
		m.work.Go(m.evictIdleLoop)
	}
	return m
}

// Close saves the cache to disk, if one is configured, and then drops all subtrees and closes their
// feeds.
func (m *Mirror) Close() {
	m.saver.close()
	m.stop()
	m.mu.Lock()
	for _, c := range m.all {
		m.drop(c)
	}
	m.mu.Unlock()
	m.work.Wait()
}

// quarantines returns the source's count of member quarantines, or 0 if it reports none.
func (m *Mirror) quarantines() uint32 {
	if source, ok := m.cfg.Source.(interface{ Quarantines() uint32 }); ok {
		return source.Quarantines()
	}
	return 0
}

// Watched reports whether the cache has a watch at or below path. It scans all watches.
func (m *Mirror) Watched(path string) bool { return m.hub.Below(path) }

// HasWatch reports whether w has a watch in the cache with the given scope on exactly this path.
func (m *Mirror) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return m.hub.Has(path, scope, w)
}

// WatchesOf returns the number of watches that w has in the cache.
func (m *Mirror) WatchesOf(w tiers.Watcher) int { return m.hub.Of(w) }

// Unwatch removes watches that w has in the cache, as described in [tiers.Tier].
func (m *Mirror) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return m.hub.Remove(path, scope, w)
}

// Shown records that this process has seen zxid z, and so that z was committed before now. A cached
// subtree that is later confirmed to be up to date can then serve readers that have seen z, even if
// that commit did not change the subtree.
func (m *Mirror) Shown(z tiers.Zxid) { raise(&m.shown, z) }

// seenZxid returns the highest zxid that this process has seen in a response.
func (m *Mirror) seenZxid() tiers.Zxid { return max(tiers.Zxid(m.shown.Load()), m.cfg.Zxid()) }
