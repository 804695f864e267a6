package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Config configures a [Catalog]. Node is required.
type Config struct {
	// Node is a *coord.Node or an *agent.Agent. It must stay open while the Catalog is in use. If
	// its tier is wrapped with tiers.As, the Catalog also exposes what those identities may read.
	Node discovery.Reader
	// Dir is the parent path of the services. The default is /services.
	Dir string
	// Options are passed to discovery.Follow for each service.
	Options []discovery.Option
	// Most is the maximum number of services watched at a time. The default is 20,000.
	Most int
	// OnUnreadable, if not nil, is called when a path is added to [Catalog.Unreadable]. It may be
	// called concurrently.
	OnUnreadable func(path string)
}

const (
	defaultDir  = "/services"
	defaultMost = 20_000
	// aclCheckInterval is how often the ACLs of the watched services are checked.
	aclCheckInterval = 30 * time.Second
	// aclCheckTimeout limits the ACL check of one service.
	aclCheckTimeout = 5 * time.Second
)

// ErrNoService indicates that a service does not exist or is not world-readable.
var ErrNoService = ctxerr.NewResult("no such service")

// Catalog provides access to the world-readable services below one path. It is safe for concurrent
// use.
type Catalog struct {
	cfg       Config
	node      anonymousReader
	directory *discovery.Directory
	list      list
	ctx       context.Context // canceled by Close
	stop      context.CancelFunc
	work      sync.WaitGroup

	mu   sync.RWMutex
	open map[string]bool // whether each requested service is world-readable; guarded by mu

	unreadable map[string]bool // the paths that Unreadable returns; guarded by mu
}

// Open returns a Catalog without waiting for the cluster; services are read on first use. The
// caller must call Close. Open fails with strata.ErrBadArguments if cfg.Dir is not a valid path.
func Open(cfg Config) (*Catalog, error) {
	cfg.Dir = cmp.Or(cfg.Dir, defaultDir)
	if err := steps.CheckPath(cfg.Dir); err != nil {
		return nil, fmt.Errorf("catalog: Config.Dir: %w", err)
	}
	if cfg.Most <= 0 {
		cfg.Most = defaultMost
	}
	c := &Catalog{cfg: cfg, node: anonymousReader{cfg.Node}, open: make(map[string]bool)}
	c.unreadable = make(map[string]bool)
	c.directory = discovery.NewDirectory(c.node, cfg.Dir, cfg.Most, cfg.Options...)
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.list.init(c)
	c.work.Go(func() { c.list.run(c.ctx) })
	c.work.Go(c.pollACLs)
	return c, nil
}

// Close closes all watchers and stops the Catalog's goroutines.
func (c *Catalog) Close() {
	c.stop()
	c.directory.Close()
	c.work.Wait()
}

// Service returns the watcher of the named service. The first call for a service blocks until it
// has been read. Call Service again for each query instead of keeping the watcher, because the
// Catalog closes idle watchers. It fails with [ErrNoService] or the errors of
// [discovery.Directory.Use].
func (c *Catalog) Service(ctx context.Context, name string) (*discovery.Watcher, error) {
	if c.ctx.Err() != nil {
		return nil, tiers.ErrClosed
	}
	c.mu.RLock()
	open, known := c.open[name]
	c.mu.RUnlock()
	if !known {
		var err error
		if open, err = c.checkPublic(ctx, name); err != nil {
			return nil, fmt.Errorf("follow %s/%s: %w", c.cfg.Dir, name, err)
		}
	}
	if !open {
		return nil, fmt.Errorf("follow %s/%s: %w", c.cfg.Dir, name, ErrNoService)
	}
	w, release, err := c.directory.Use(ctx, name)
	if errors.Is(err, tiers.ErrNoAuth) {
		c.recordAccess(c.cfg.Dir+"/"+name, true)
		return nil, fmt.Errorf("follow %s/%s: %w", c.cfg.Dir, name, ErrNoService)
	}
	if err != nil {
		return nil, err
	}
	release()
	return w, nil
}

// checkPublic checks and records whether every client may list a service's instances. It returns
// ErrNoService if the service does not exist.
func (c *Catalog) checkPublic(ctx context.Context, name string) (open bool, err error) {
	_, err = c.cfg.Node.Tier().Read(ctx, tiers.Query{Path: c.cfg.Dir + "/" + name,
		Want: tiers.WantChildren, Caller: anyone})
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		c.recordAccess(c.cfg.Dir+"/"+name, false)
		return false, ErrNoService
	case err != nil && !errors.Is(err, tiers.ErrNoAuth):
		return false, err
	}
	c.recordAccess(c.cfg.Dir+"/"+name, err != nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[name] = err == nil
	return err == nil, nil
}

// pollACLs periodically rechecks which services are world-readable, because ACL changes trigger no
// watch event.
func (c *Catalog) pollACLs() {
	tick := time.NewTicker(aclCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.ctx.Done():
			return
		}
		followed := c.directory.Followed()
		c.mu.Lock()
		for name := range c.open {
			if followed[name] == nil { // checked again on the next request
				delete(c.open, name)
			}
		}
		c.mu.Unlock()
		names := slices.Collect(maps.Keys(followed))
		for _, path := range c.Unreadable() {
			if name, ok := strings.CutPrefix(path, c.cfg.Dir+"/"); ok && followed[name] == nil {
				names = append(names, name)
			}
		}
		for _, name := range names {
			ctx, cancel := context.WithTimeout(c.ctx, aclCheckTimeout)
			_, _ = c.checkPublic(ctx, name) // on error, the previous result stays in effect
			cancel()
		}
		c.list.wake.Set()
	}
}

// Followed returns the watchers of all currently watched services, by name. It omits the services
// that are no longer world-readable, because the state of their instances is unknown.
func (c *Catalog) Followed() map[string]*discovery.Watcher {
	all := c.directory.Followed()
	c.mu.RLock()
	defer c.mu.RUnlock()
	maps.DeleteFunc(all, func(name string, w *discovery.Watcher) bool {
		return c.unreadable[c.cfg.Dir+"/"+name] || errors.Is(w.Err(), tiers.ErrNoAuth)
	})
	return all
}
