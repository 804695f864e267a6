package coord

import (
	"context"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// gate returns the gate that throttles the member's agents.
func (m *member) gate() *gate.Gate {
	if m.cfg.serverGate != nil {
		return m.cfg.serverGate
	}
	return &m.defaultGate
}

var _ gate.Owner = (*member)(nil)

// DefaultGate implements gate.Owner.
func (m *member) DefaultGate() *gate.Gate {
	if m.cfg.serverGate != nil {
		return nil
	}
	return &m.defaultGate
}

// followLimits keeps the default gate in sync with the cluster, if the member uses that gate.
func (m *member) followLimits(ctx context.Context) {
	g := m.DefaultGate()
	if g == nil {
		return
	}

	// If Follow started while reads still fail, its backoff would leave a ready member without
	// limits for up to a second.
	for !m.servesReadonly() {
		if retry.Sleep(ctx, syncPollInterval) != nil {
			return
		}
	}

	throttle.Follow(ctx, limitsReader{m.tier, &m.limitsWatcher}, g, m.log)
}

// clientWatches returns a total number of watches without the member's own watch on the limits.
func (m *member) clientWatches(total int) int {
	if w := m.limitsWatcher.Load(); w != nil {
		for _, t := range m.table.Trees() {
			total -= t.WatchesOf(*w)
		}
	}
	return max(total, 0) // the watch may have been set after the total was counted
}

// limitsReader is the tree from which followLimits reads.
type limitsReader struct {
	tier    tiers.Tier
	watcher *atomic.Pointer[tiers.Watcher]
}

func (r limitsReader) Tier() tiers.Tier { return watcherRecorder{r.tier, r.watcher} }

// watcherRecorder records the watcher of the latest call to AddWatch.
type watcherRecorder struct {
	tiers.Tier
	watcher *atomic.Pointer[tiers.Watcher]
}

func (t watcherRecorder) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	t.watcher.Store(&w)
	return t.Tier.AddWatch(path, scope, w)
}

var (
	_ tiers.CacheBypasser = watcherRecorder{}
	_ tiers.Feeder        = watcherRecorder{}
)

// Uncopied implements tiers.CacheBypasser.
func (t watcherRecorder) Uncopied() tiers.Tier {
	return watcherRecorder{tiers.Uncached(t.Tier), t.watcher}
}

// Feed implements tiers.Feeder.
func (t watcherRecorder) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	return tiers.FeedOf(t.Tier, q)
}
