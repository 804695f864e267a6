package mirror

import (
	"cmp"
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

// Options configures a [Tier] or its [Mirror].
type Options struct {
	// Keep lists the subtrees that are always cached, except while another route begins below them.
	// Any of them may hold services, so the policies and drains of services are then cached too.
	Keep []string
	// Room limits the size of the other subtrees, which are cached on demand, in bytes. Zero means
	// 64 MiB, and a negative value disables on-demand caching.
	Room int64
	// Serves is set if this agent is a relay, which serves other agents. It raises the memory limit
	// for cached chunks of large values from 8 MiB to Options.Room.
	Serves bool
	// Own declares that the upstream returns only znodes that this process may read under its own
	// identity. The cache then serves every local reader without checking ACLs.
	Own bool
	// Disk persists the cache across restarts, and is closed by [Tier.Close]. If nil, the cache is
	// held in memory only.
	Disk *disk.Disk
	// Jitter returns the delay before a failed change feed is reopened, which must be less than its
	// argument. If nil, the delay is random, so that caches that lost the same source do not all
	// reconnect at once.
	Jitter func(limit time.Duration) time.Duration
	Logger *slog.Logger
}

// Mirror is an in-memory cache of subtrees of one remote znode tree, its source. Its methods are
// safe for concurrent use.
type Mirror struct {
	up    upstream
	cfg   Options // with defaults, and a positive Room
	log   *slog.Logger
	clock *sleepclock.Clock
	hub   *watch.Hub
	marks marks
	saver *saver
	ctx   context.Context
	stop  context.CancelFunc
	work  sync.WaitGroup

	// lagging is signaled when a subtree may be behind a position that a session has seen.
	lagging notify.Signal
	// foundServices is signaled by each update of a subtree that may hold services.
	foundServices notify.Signal
	// misses holds the next miss for Tier.trackProgress.
	misses chan positionMiss
	// evicted takes over the watches of an evicted subtree. A Tier sets it before it caches any.
	evicted func(*Copy)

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

// New returns an empty Mirror of up. The caller must call [Mirror.Close].
func New(up Upstream, o Options) *Mirror {
	o.Room = max(cmp.Or(o.Room, defaultRoom), 1)
	if o.Jitter == nil {
		o.Jitter = rand.N[time.Duration]
	}
	m := &Mirror{
		up: upstream{up}, cfg: o, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		clock: sleepclock.System(), hub: watch.New(),
		all: make(map[string]*Copy), refused: make(map[string]time.Time),
		lagging: notify.NewSignal(), foundServices: notify.NewSignal(),
		misses: make(chan positionMiss, 1), evicted: func(*Copy) {},
	}
	m.marks.raised = m.lagging
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.saver = newSaver(m)
	m.work.Go(m.evictIdleLoop)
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
