package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// Listing is an immutable snapshot of the service names.
type Listing struct{ Names []string } // sorted

// list keeps the catalog's list of service names up to date, by watching the services' parent
// znode.
type list struct {
	c      *Catalog
	wake   notify.Signal
	events atomic.Uint64           // number of watch events received
	known  atomic.Pointer[Listing] // nil before the first successful read; written with mu held

	mu    sync.Mutex
	upTo  uint64        // the event count covered by the last read attempt; guarded by mu
	err   error         // error of the last read attempt; guarded by mu
	taken chan struct{} // closed and replaced after each read attempt; guarded by mu
}

func (l *list) init(c *Catalog) {
	l.c, l.wake, l.taken = c, notify.NewSignal(), make(chan struct{})
	l.events.Store(1) // List waits for the first read, as it does after a change
}

// Notify implements tiers.Watcher.
func (l *list) Notify(tiers.Event) {
	l.events.Add(1)
	l.wake.Set()
}

// run reads the names at startup and after each change, until ctx is done.
func (l *list) run(ctx context.Context) {
	tier, watching := l.c.node.Tier(), false
	defer tier.Unwatch(l, "", tiers.ScopeAny)
	loop := notify.Loop{Wake: l.wake}
	_ = loop.Run(ctx, func() (bool, error) {
		upTo := l.events.Load()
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
	denied := errors.Is(err, tiers.ErrNoAuth)
	if err != nil && !denied && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	l.c.recordAccess(l.c.cfg.Dir, denied)
	// Include services whose znode is gone but whose lost instances are still served.
	names := v.Children
	for name, w := range l.c.Followed() {
		if n, there := slices.BinarySearch(names, name); !there && w.Set().Len() > 0 {
			names = slices.Insert(slices.Clone(names), n, name)
		}
	}
	return names, nil
}

// take publishes the service names that were just read, or the error of the read, and wakes waiting
// callers.
func (l *list) take(names []string, upTo uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.upTo, l.err = upTo, err
	if err == nil {
		l.known.Store(&Listing{names})
	}
	close(l.taken)
	l.taken = make(chan struct{})
}

// Known returns the most recently read service names without blocking, or nil if they have never
// been read.
func (c *Catalog) Known() *Listing { return c.list.known.Load() }

// List returns the current service names, after applying any change that this process has already
// been notified of. If the cluster is unreachable or ctx is done, it returns the last known names.
// It fails only if the names have never been read, with the read error, the cause of ctx or
// strata.ErrClosed.
func (c *Catalog) List(ctx context.Context) (*Listing, error) {
	l := &c.list
	heard := l.events.Load()
	for {
		l.mu.Lock()
		now, upTo, err, taken := l.known.Load(), l.upTo, l.err, l.taken
		l.mu.Unlock()
		if upTo < heard {
			select {
			case <-taken:
				continue
			case <-ctx.Done():
				err = ctxerr.Of(ctx)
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
