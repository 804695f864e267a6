package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// Listing has the names of the services at one moment. It does not change: the next one is another.
type Listing struct{ Names []string } // sorted

// list is what a catalog knows of the names. It is the tiers.Watcher of the path that has them.
type list struct {
	c     *Catalog
	wake  notify.Signal
	heard atomic.Uint64           // counts events
	known atomic.Pointer[Listing] // nil: never read. Written under mu

	mu    sync.Mutex
	upTo  uint64        // the value of heard that was taken in, or tried. Guarded by mu
	err   error         // why known is older. Guarded by mu
	taken chan struct{} // closed and replaced with each change of these. Guarded by mu
}

func (l *list) init(c *Catalog) {
	l.c, l.wake, l.taken = c, notify.NewSignal(), make(chan struct{})
	l.heard.Store(1) // List waits for the first read, as it does after a change
}

// Notify implements tiers.Watcher.
func (l *list) Notify(tiers.Event) {
	l.heard.Add(1)
	l.wake.Set()
}

// run reads the names at startup and after each change, until ctx is done.
func (l *list) run(ctx context.Context) {
	tier, watching := l.c.node.Tier(), false
	defer tier.Unwatch(l, "", tiers.ScopeAny)
	loop := notify.Loop{Wake: l.wake}
	_ = loop.Run(ctx, func() (bool, error) {
		upTo := l.heard.Load()
		var err error
		if !watching {
			err = tier.AddWatch(l.c.cfg.Dir, tiers.ScopePersistent, l)
			watching = err == nil
		}
		var names []string
		if err == nil {
			names, err = l.read(ctx, tier)
		}
		l.take(names, upTo, err)
		return false, err
	})
}

func (l *list) read(ctx context.Context, tier tiers.Tier) ([]string, error) {
	v, err := tier.Read(ctx, tiers.Query{Path: l.c.cfg.Dir, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	// Watchers keep services that look as if they had vanished by mistake.
	names := v.Children
	for name, w := range l.c.Followed() {
		if n, there := slices.BinarySearch(names, name); !there && w.Set().Len() > 0 {
			names = slices.Insert(slices.Clone(names), n, name)
		}
	}
	return names, nil
}

// take notes what a reading has brought.
func (l *list) take(names []string, upTo uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.upTo, l.err = upTo, err; err == nil {
		l.known.Store(&Listing{names})
	}
	close(l.taken)
	l.taken = make(chan struct{})
}

// Known returns the services that were there when they were last read, at once; nil if they never
// were.
func (c *Catalog) Known() *Listing { return c.list.known.Load() }

// List returns the services that there are. It waits for changes of which this process has heard
// already. While the cluster can't be reached, and when ctx ends, it returns what was last known.
// Errors, if that is nothing: those of tiers.Tier.Read; tiers.ErrClosed; ctx's.
func (c *Catalog) List(ctx context.Context) (*Listing, error) {
	l := &c.list
	heard := l.heard.Load()
	for {
		l.mu.Lock()
		now, upTo, err, taken := l.known.Load(), l.upTo, l.err, l.taken
		l.mu.Unlock()
		if upTo < heard {
			select {
			case <-taken:
				continue
			case <-ctx.Done():
				err = context.Cause(ctx)
			case <-c.ctx.Done():
				err = tiers.ErrClosed
			}
		}
		if now != nil {
			return now, nil
		}
		return nil, fmt.Errorf("list %s: %w", c.cfg.Dir, err)
	}
}
