package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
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
//   - An edit that makes an entry faulty leaves its previous version running, and is reported.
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

// checkCAs returns the CA files that the checks of the entries use.
func (g *registrar) checkCAs() settings.CheckCAs {
	all := make(settings.CheckCAs)
	for _, x := range g.current() {
		all.Add(x.CA)
	}
	return all
}

// claimID gives x the ID that results from its wildcard host, unless another entry has that ID. The
// file's own check for repeated entries cannot know it.
func (g *registrar) claimID(x *serviceEntry, id string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, other := range g.entries {
		if other != x && other.Dir == x.Dir && other.id() == id {
			return fmt.Errorf("another entry already lists the instance %s/%s: remove one, or give each its own id", x.Dir, id)
		}
	}
	x.resolvedID.Store(&id)
	return nil
}

// reconcile starts the new entries of want, and retires the obsolete ones. It does not block.
func (g *registrar) reconcile(want settings.Services) {
	g.mu.Lock() // throughout, so that a new entry's claimID sees the new list
	defer g.mu.Unlock()
	obsolete := make(map[string]*serviceEntry)
	for _, x := range g.entries {
		obsolete[x.Path()] = x
	}
	next := make([]*serviceEntry, len(want))
	added := make(map[string][]*serviceEntry) // by service
	shared := newSharedSession(g.node)
	for i := range want {
		x := obsolete[want[i].Path()]
		if x == nil && want[i].Fault != nil {
			x = g.onlyEntryLocked(want, want[i].Dir) // the edit may also have changed the ID
		}
		if x != nil && (x.Equal(&want[i]) || x.Fault == nil && want[i].Fault != nil) {
			x.setEditFault(want[i].Fault)
			next[i] = x
			delete(obsolete, x.Path())
			continue
		}
		next[i] = g.startEntry(&want[i], shared)
		added[want[i].Dir] = append(added[want[i].Dir], next[i])
	}
	for _, x := range obsolete {
		g.work.Go(func() { x.retire(g.running, added[x.Dir]) })
	}
	g.entries = next
}

// onlyEntryLocked returns the current entry of a service, if it is the only one and want lists only
// one too. Otherwise it returns nil.
func (g *registrar) onlyEntryLocked(want settings.Services, dir string) *serviceEntry {
	runs := func(x *serviceEntry) bool { return x.Dir == dir }
	listed := func(s settings.Service) bool { return s.Dir == dir }
	i, j := slices.IndexFunc(g.entries, runs), slices.IndexFunc(want, listed)
	if i < 0 || slices.ContainsFunc(g.entries[i+1:], runs) || slices.ContainsFunc(want[j+1:], listed) {
		return nil
	}
	return g.entries[i]
}

// failing returns the entries that are faulty, fail their check or are not registered.
func (g *registrar) failing() (all []admin.FailingRegistration) {
	for _, x := range g.current() {
		if err := x.problem(); err != nil {
			all = append(all,
				admin.FailingRegistration{Service: x.Dir, ID: x.id(), Reason: err.Error()})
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
		node, local[x.id()] = x.state()
	}
	service, err := discovery.Follow(ctx, node, dir)
	if err == nil {
		defer service.Close()
	}
	stopdrain.Mark(ctx, local, service)
}
