package daemon

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/stopdrain"
)

// stopTimeout limits how long a stop waits for drains and for the cluster.
const stopTimeout = 3 * time.Second

// registrar keeps the instances of the services setting registered.
//
// Neither an edit nor a restart may interrupt an instance, so both use discovery's takeover: a new
// registration replaces the znode of another session in one transaction, once its check passes.
//
//   - The entries that one edit adds or changes share a new session. The obsolete entries of the
//     same service run until the new ones are ready or have failed, and then drain. That has no
//     effect on an entry whose znode was taken over.
//   - A stop abandons the sessions, so the znodes remain for the next process until they expire.
//
// Only one goroutine may call reconcile and logChanges, and finally drain and abandon.
type registrar struct {
	log     *slog.Logger
	node    discoveryhttp.Node
	running context.Context // canceled at the end of drain
	cancel  context.CancelFunc
	work    sync.WaitGroup // tracks the obsolete entries

	mu      sync.Mutex
	entries []*serviceEntry // guarded by mu; replaced, and never modified
}

func (g *registrar) start(node discoveryhttp.Node) {
	g.node = node
	g.running, g.cancel = context.WithCancel(context.Background())
}

func (g *registrar) current() []*serviceEntry {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.entries
}

func (g *registrar) hasEntries() bool { return len(g.current()) > 0 }

// reconcile starts the new entries of want, and retires the obsolete ones. It does not block.
func (g *registrar) reconcile(want settings.Services) {
	obsolete := make(map[string]*serviceEntry)
	for _, x := range g.current() {
		obsolete[x.Path()] = x
	}
	next := make([]*serviceEntry, len(want))
	added := make(map[string][]*serviceEntry) // by service
	shared := newSharedSession(g.node)
	for i := range want {
		if x := obsolete[want[i].Path()]; x != nil && x.Equal(&want[i]) {
			next[i] = x
			delete(obsolete, x.Path())
			continue
		}
		next[i] = startEntry(g.running, &want[i], shared, g.log)
		added[want[i].Dir] = append(added[want[i].Dir], next[i])
	}
	for _, x := range obsolete {
		g.work.Go(func() { x.retire(g.running, added[x.Dir]) })
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.entries = next
}

// failing returns the entries that fail their check or are not registered.
func (g *registrar) failing() (all []admin.FailingRegistration) {
	for _, x := range g.current() {
		if err := x.problem(); err != nil {
			all = append(all,
				admin.FailingRegistration{Service: x.Dir, ID: x.Instance.ID, Reason: err.Error()})
		}
	}
	return all
}

// logChanges logs the entries that have begun or ceased to fail since the last call.
func (g *registrar) logChanges() {
	for _, x := range g.current() {
		err := x.problem()
		switch {
		case errors.Is(err, errPending):
			continue
		case err != nil && !x.loggedFailure:
			x.log.Warn("an instance in the services setting is failing", "err", err)
		case err == nil && x.loggedFailure:
			x.log.Info("an instance in the services setting is working again")
		}
		x.loggedFailure = err != nil
	}
}

// drain drains the instances that callers can do without, and waits for the obsolete entries.
func (g *registrar) drain() {
	defer g.cancel()
	defer time.AfterFunc(stopTimeout, g.cancel).Stop()
	services := make(map[string][]*serviceEntry)
	for _, x := range g.current() {
		if x.registered() {
			services[x.Dir] = append(services[x.Dir], x)
		}
	}
	var drains sync.WaitGroup
	for dir, local := range services {
		drains.Go(func() { drainService(g.running, dir, local) })
	}
	drains.Wait()
	g.work.Wait()
}

// abandon ends the checks, and leaves the instances registered for the next process.
func (g *registrar) abandon() {
	for _, x := range g.current() {
		x.abandon()
	}
}

// drainService drains the registered entries of one service, unless callers have no other instance.
func drainService(ctx context.Context, dir string, entries []*serviceEntry) {
	var node discovery.Reader
	local := make(map[string]*discovery.Registration)
	for _, x := range entries {
		node, local[x.Instance.ID] = x.state()
	}
	service, err := discovery.Follow(ctx, node, dir)
	if err == nil {
		defer service.Close()
	}
	stopdrain.Mark(ctx, local, service)
}
