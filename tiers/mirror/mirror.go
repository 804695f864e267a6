package mirror

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/sleepclock"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/paths"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

// Config is what a Mirror needs. Source is required.
type Config struct {
	Source tiers.Feeder
	// Caller is as whom the source is read: znodes that it may not read are not in the copies.
	Caller []tiers.Identity
	// Own tells that whoever reads here has the rights of Caller, besides his own. Else the copies
	// only answer who may read a znode himself.
	Own bool
	// Replicated tells whether the zxids at a path are those of the replicated tree; nil: all are.
	Replicated func(path string) bool
	// Zxid is the latest state of the replicated tree that this program has seen. It is what reads
	// of copies without zxids of that tree tell.
	Zxid func() tiers.Zxid
	// Room bounds what the copies take that were begun by Use, in bytes; 0: nothing does.
	Room int64
	// Idle is how long these stay when nobody uses them; 0: for ever.
	Idle time.Duration
	// Disk keeps the copies for the next start. Nil: they end with the Mirror. All that follows is
	// for it.
	Disk *disk.Disk
	// Home tells of which cluster the source is, and as whom it is read. Nil: that is not known.
	Home func() disk.Cluster
	// Cut tells that the source can't be reached: then what the disk had counts. Nil: it always
	// can.
	Cut func() bool
	// Moved is called when the source is another cluster's than before.
	Moved func()
	// Pause chooses how long a copy waits before it asks the source again, below most. Nil: by
	// chance, so that those who have lost the same source do not come together.
	Pause  func(most time.Duration) time.Duration
	Logger *slog.Logger
}

// Mirror keeps copies of parts of a tree. Its methods may be called concurrently.
type Mirror struct {
	cfg   Config
	log   *slog.Logger
	clock *sleepclock.Clock
	hub   *watch.Hub
	shown timeline
	saver *saver
	ctx   context.Context
	stop  context.CancelFunc
	work  sync.WaitGroup

	// A Tier sets these before it starts the first copy. They are nil without a Tier.
	evicted     func(*Copy) // takes over the watches of a dropped copy
	spansRoutes func(path string) bool
	// watchedUpstream returns the paths of the watches at the member. It is guarded by mu.
	watchedUpstream func() []string

	// firing is held while events are told: a watcher hears of one at a time. It is taken before
	// the mu of a Copy.
	firing sync.Mutex

	// mu is held to begin and to drop copies, and shared by all who use one. It is taken before all
	// other locks, but for firing.
	mu      sync.RWMutex
	copies  paths.Index[*Copy]   // by prefix; guarded by mu
	all     map[string]*Copy     // the same; guarded by mu
	refused map[string]time.Time // until when there is no room for a prefix; guarded by mu
	nested  bool                 // a copy has begun inside another one, or above it; guarded by mu

	moving  sync.Mutex
	cluster string // that the source has moved to last; guarded by moving

	generation atomic.Uint32 // counts calls of reset
}

var _ tiers.Feeder = (*Mirror)(nil)

// New returns a Mirror without copies.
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
	}
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.saver = newSaver(m)
	if cfg.Idle > 0 {
		m.work.Go(m.tidy)
	}
	return m
}

// Close ends all copies and feeds, and saves the copies if there is a disk.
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

// Watched tells whether there are watches at path or below it. It looks at all of them.
func (m *Mirror) Watched(path string) bool { return m.hub.Below(path) }

// HasWatch reports whether w has a watch of that scope on exactly that path here.
func (m *Mirror) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return m.hub.Has(path, scope, w)
}

// WatchesOf counts the watches that w has here.
func (m *Mirror) WatchesOf(w tiers.Watcher) int { return m.hub.Of(w) }

// Unwatch removes watches that w has here: see [tiers.Tier].
func (m *Mirror) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return m.hub.Remove(path, scope, w)
}

// Shown notes that somebody has just been shown state z of the replicated tree. A copy that has
// everything from after this moment is at least as new as z, even if nothing in it has changed
// since.
func (m *Mirror) Shown(z tiers.Zxid) { m.shown.note(time.Now(), z) }

// timeline remembers when states of the replicated tree were first known to exist.
type timeline struct {
	mu      sync.Mutex
	moments []instant // in order, of zxids too; guarded by mu
}

type instant struct {
	begun, at time.Time
	zxid      tiers.Zxid // it existed at at
}

const (
	// grain is the time that one moment stands for.
	grain = 10 * time.Millisecond
	// maxMoments bounds a timeline. What is forgotten makes copies look older than they are.
	maxMoments = 1024
)

func (t *timeline) note(now time.Time, z tiers.Zxid) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(t.moments)
	switch {
	case n > 0 && z <= t.moments[n-1].zxid:
	case n > 0 && now.Sub(t.moments[n-1].begun) < grain:
		t.moments[n-1].at, t.moments[n-1].zxid = now, z
	default:
		if n == maxMoments {
			n = copy(t.moments, t.moments[n/2:])
		}
		t.moments = append(t.moments[:n], instant{now, now, z})
	}
}

// forget begins anew, for another tree.
func (t *timeline) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moments = nil
}

// by is the latest state that is known to have existed before that time.
func (t *timeline) by(at time.Time) tiers.Zxid {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := len(t.moments) - 1; i >= 0; i-- {
		if t.moments[i].at.Before(at) {
			return t.moments[i].zxid
		}
	}
	return 0
}
