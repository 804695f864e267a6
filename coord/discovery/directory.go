package discovery

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// ErrTooMany indicates that a [Directory] has reached its limit of watched services, and none of
// them is idle.
var ErrTooMany = ctxerr.NewResult("this process has reached its limit of watched services")

const (
	// unusedFor is how long a service is watched after its last use. It exceeds retainFor, so that
	// occasional clients get the same lost instances as continuous watchers.
	unusedFor = 15 * time.Minute
	// emptyFor is how long a service without instances is watched after its last use. It is short
	// because the name may be mistyped.
	emptyFor = time.Minute
	// evictInterval is how often a Directory looks for idle services to evict.
	evictInterval = 30 * time.Second
	// evictionSample is how many idle services a full Directory compares to choose one to evict.
	evictionSample = 64
)

// Directory watches the services below one path, starting a [Watcher] for each on first use and
// closing it when it becomes idle. It is meant for servers that answer queries about arbitrary
// services. It is safe for concurrent use.
type Directory struct {
	node  Reader
	dir   string
	limit int
	opts  []Option

	running context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup // tracks evictIdle and the goroutines that open and close watchers

	mu     sync.Mutex
	all    map[string]*followed // by name. Guarded by mu
	closed bool                 // Close was called. Guarded by mu
}

// followed is a Directory's entry for one service.
type followed struct {
	cancel   context.CancelFunc // cancels the initial read
	opened   chan struct{}      // closed when watcher and err are set
	watcher  *Watcher
	err      error
	failures retry.Monitor // of the initial read

	users int       // guarded by Directory.mu
	last  time.Time // when it was last used. Guarded by Directory.mu
}

// NewDirectory returns a Directory of the services below dir. The integer argument is the maximum
// number of services that it watches at a time. The options are passed to [Follow].
func NewDirectory(node Reader, dir string, limit int, opts ...Option) *Directory {
	opts = append([]Option{func(o *options) { o.reread = true }}, opts...)
	d := &Directory{node: node, dir: dir, limit: limit, opts: opts, all: make(map[string]*followed)}
	d.running, d.stop = context.WithCancel(context.Background())
	d.work.Go(d.evictIdle)
	return d
}

// Names returns the sorted names of the services, including those without instances. A nested
// service is listed by its relative path, such as "team/api", while it has instances.
func (d *Directory) Names(ctx context.Context) ([]string, error) {
	names, err := servicedir.List(ctx, d.node.Tier(), d.dir)
	if err != nil {
		return nil, fmt.Errorf("list the services: %w", err)
	}
	return names, nil
}

// Use returns the watcher of a service, which remains valid until release is called. The caller
// must not close it. The first use of a service blocks until the service has been read. The service
// does not have to exist, and its name may contain slashes, as in "team/api".
//
// Use fails with strata.ErrBadArguments for an invalid name, [ErrTooMany], strata.ErrClosed, or
// strata.ErrUnavailable if ctx is done before the cluster responds. It fails with strata.ErrNoAuth
// if the service is unreadable; for a service that is already watched, an ACL change takes a few
// seconds to apply.
func (d *Directory) Use(
	ctx context.Context, name string,
) (w *Watcher, release func(), err error) {
	path := d.dir + "/" + name
	if !tiers.ValidPath(path) {
		return nil, nil, fmt.Errorf("invalid service name %q: %w", name,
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
	case <-ctx.Done():
	}
	select {
	case <-f.opened: // even if ctx is done too
		if err = f.err; err == nil && f.watcher.denied.Load() {
			err = &tiers.OpError{Op: "follow", Path: path, Err: tiers.ErrNoAuth}
		}
	default:
		err = fmt.Errorf("watch service %s: %w: no response from the cluster: %w", path,
			tiers.ErrUnavailable, f.failures.Err(ctx))
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return f.watcher, release, nil
}

// Followed returns the watchers of all currently watched services, by name.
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

// take increments the use count of a service, and starts its watcher if there is none.
func (d *Directory) take(name, path string) (*followed, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.all[name]
	switch {
	case d.closed:
		return nil, tiers.ErrClosed
	case f != nil:
		f.users++
		return f, nil
	case len(d.all) >= d.limit && !d.evictOldest():
		return nil, fmt.Errorf("%w: %d", ErrTooMany, d.limit)
	}
	ctx, cancel := context.WithCancel(d.running)
	f = &followed{cancel: cancel, opened: make(chan struct{}), users: 1}
	d.all[name], ctx = f, f.failures.Attach(ctx)
	d.work.Go(func() {
		defer close(f.opened)
		defer cancel()
		f.watcher, f.err = Follow(ctx, d.node, path, d.opts...)
		if f.err == nil {
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.all[name] == f { // let the next caller retry
			delete(d.all, name)
		}
	})
	return f, nil
}

// evictOldest drops the least recently used of a random sample of idle services, and reports
// whether there was one. The caller must hold d.mu.
func (d *Directory) evictOldest() bool {
	oldest, sampled := "", 0
	for name, f := range d.all {
		if f.users > 0 {
			continue
		}
		if oldest == "" || f.last.Before(d.all[oldest].last) {
			oldest = name
		}
		sampled++
		if sampled == evictionSample {
			break
		}
	}
	if oldest == "" {
		return false
	}
	d.drop(oldest)
	return true
}

// drop removes a service and closes its watcher in the background. The caller must hold d.mu.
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

// evictIdle periodically drops idle services, until the Directory is closed.
func (d *Directory) evictIdle() {
	for retry.Sleep(d.running, evictInterval) == nil {
		now := time.Now()
		d.mu.Lock()
		for name, f := range d.all {
			if f.users == 0 && now.Sub(f.last) > f.idleTimeout() {
				d.drop(name)
			}
		}
		d.mu.Unlock()
	}
}

// idleTimeout returns how long the service may be unused before it is evicted.
func (f *followed) idleTimeout() time.Duration {
	select {
	case <-f.opened:
		if f.err == nil && f.watcher.Set().Len() > 0 {
			return unusedFor
		}
	default: // the initial read has not finished
	}
	return emptyFor
}

// Close closes the watchers of all services, including those that are still in use.
func (d *Directory) Close() {
	d.mu.Lock()
	if !d.closed {
		d.closed = true
		for name := range d.all {
			d.drop(name)
		}
	}
	d.mu.Unlock()
	d.stop()
	d.work.Wait()
}
