package discovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/servicedir"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// ErrTooMany: a [Directory] follows as many services as it may, and all of them are in use.
var ErrTooMany = errors.New("too many services are followed")

const (
	// unusedFor is how long a service is followed after its last use: longer than retainFor, so
	// that those who ask once a minute are kept from an empty service like those who follow it.
	unusedFor = 15 * time.Minute
	// emptyFor is that of a service without instances. It may be a name that somebody mistyped.
	emptyFor = time.Minute
	// tidyEvery is how often a Directory looks for what is not used any more.
	tidyEvery = 30 * time.Second
)

// Directory follows the services below one path, each from the time when somebody asks for it. It
// is for servers that answer for any service. Its methods may be called concurrently.
type Directory struct {
	node Reader
	dir  string
	most int
	opts []Option

	running context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup // tidy, and all that opens and closes watchers

	mu   sync.Mutex
	all  map[string]*followed // by name. Guarded by mu
	over bool                 // Close was called. Guarded by mu
}

// followed is one service of a Directory.
type followed struct {
	cancel  context.CancelFunc // ends the opening
	opened  chan struct{}      // closed when watcher and err are set
	watcher *Watcher
	err     error

	users int       // guarded by Directory.mu
	last  time.Time // when it was last used. Guarded by Directory.mu
}

// NewDirectory returns a Directory of the services below dir. It follows at most so many at a time,
// with these options.
func NewDirectory(node Reader, dir string, most int, opts ...Option) *Directory {
	d := &Directory{node: node, dir: dir, most: most, opts: opts, all: make(map[string]*followed)}
	d.running, d.stop = context.WithCancel(context.Background())
	d.work.Go(d.tidy)
	return d
}

// Names lists the services, sorted. Some may have no instances. A nested service is listed by its
// relative path, as in "team/api", while it has instances.
func (d *Directory) Names(ctx context.Context) ([]string, error) {
	names, err := servicedir.List(ctx, d.node.Tier(), d.dir)
	if err != nil {
		return nil, fmt.Errorf("list the services: %w", err)
	}
	return names, nil
}

// Use returns the watcher of a service, which the caller must not close, for until release is
// called. The first caller waits for the cluster's answer. The service need not exist; its name may
// have slashes, as in "team/api".
//
// Errors: tiers.ErrBadArguments for what can't be a name; ErrTooMany; tiers.ErrClosed;
// tiers.ErrUnavailable with ctx's, when that ends before the cluster has answered; tiers.ErrNoAuth if
// the service is unreadable, which takes a few seconds to apply to one that is already followed.
func (d *Directory) Use(
	ctx context.Context, name string,
) (w *Watcher, release func(), err error) {
	path := d.dir + "/" + name
	if !tiers.ValidPath(path) {
		return nil, nil, fmt.Errorf("%q can't be the name of a service: %w", name,
			tiers.ErrBadArguments)
	}
	f, err := d.take(name, path)
	if err != nil {
		return nil, nil, fmt.Errorf("follow %s: %w", path, err)
	}
	release = sync.OnceFunc(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		f.users--
		f.last = time.Now()
	})
	select {
	case <-f.opened:
		if err = f.err; err == nil && f.watcher.denied.Load() {
			err = &tiers.OpError{Op: "follow", Path: path, Err: tiers.ErrNoAuth}
		}
	case <-ctx.Done():
		err = fmt.Errorf("follow %s: %w: the cluster has not answered yet: %w", path,
			tiers.ErrUnavailable, context.Cause(ctx))
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return f.watcher, release, nil
}

// Followed returns the watchers of the services that are followed now, by name.
func (d *Directory) Followed() map[string]*Watcher {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make(map[string]*Watcher, len(d.all))
	for name, f := range d.all {
		select {
		case <-f.opened:
			if f.err == nil {
				all[name] = f.watcher
			}
		default:
		}
	}
	return all
}

// take notes a user of a service, and has it opened if it is not.
func (d *Directory) take(name, path string) (*followed, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.all[name]
	switch {
	case d.over:
		return nil, tiers.ErrClosed
	case f != nil:
		f.users++
		return f, nil
	case len(d.all) >= d.most && !d.makeRoom():
		return nil, fmt.Errorf("%w: %d", ErrTooMany, d.most)
	}
	ctx, cancel := context.WithCancel(d.running)
	f = &followed{cancel: cancel, opened: make(chan struct{}), users: 1}
	d.all[name] = f
	d.work.Go(func() {
		defer close(f.opened)
		if f.watcher, f.err = Follow(ctx, d.node, path, d.opts...); f.err == nil {
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.all[name] == f { // the next one who asks tries again
			delete(d.all, name)
		}
	})
	return f, nil
}

// makeRoom drops the service that was not used for the longest time. It reports whether there was
// one. Callers hold mu.
func (d *Directory) makeRoom() bool {
	oldest := ""
	for name, f := range d.all {
		if f.users == 0 && (oldest == "" || f.last.Before(d.all[oldest].last)) {
			oldest = name
		}
	}
	if oldest == "" {
		return false
	}
	d.drop(oldest)
	return true
}

// drop ends a service that nobody uses. Callers hold mu.
func (d *Directory) drop(name string) {
	f := d.all[name]
	delete(d.all, name)
	f.cancel()
	d.work.Go(func() {
		<-f.opened
		if f.err == nil {
			f.watcher.Close()
		}
	})
}

// tidy drops what is not used any more. Close waits for it.
func (d *Directory) tidy() {
	for retry.Sleep(d.running, tidyEvery) == nil {
		now := time.Now()
		d.mu.Lock()
		for name, f := range d.all {
			if f.users == 0 && now.Sub(f.last) > f.patience() {
				d.drop(name)
			}
		}
		d.mu.Unlock()
	}
}

// patience is how long the service stays without a use.
func (f *followed) patience() time.Duration {
	select {
	case <-f.opened:
		if f.err == nil && f.watcher.Set().Len() > 0 {
			return unusedFor
		}
	default: // the cluster is out of reach
	}
	return emptyFor
}

// Close stops following all services. Their watchers are closed, also for those who still use them.
func (d *Directory) Close() {
	d.mu.Lock()
	if !d.over {
		d.over = true
		for name := range d.all {
			d.drop(name)
		}
	}
	d.mu.Unlock()
	d.stop()
	d.work.Wait()
}
