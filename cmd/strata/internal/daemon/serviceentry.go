package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// registerRetry is the pause after a registration was refused, for example by an ACL.
	registerRetry = 5 * time.Second
	// An obsolete entry polls its successors every successorPoll, for at most successorTimeout.
	successorPoll, successorTimeout = 50 * time.Millisecond, time.Minute
)

var errPending = errors.New("waiting for the first health check, or for the cluster")

// serviceEntry keeps one instance registered. Its owner must call either retire or abandon.
type serviceEntry struct {
	*settings.Service
	session       *sharedSession
	log           *slog.Logger
	cancel        context.CancelFunc // ends register
	work          sync.WaitGroup     // tracks register
	ended         atomic.Bool        // set by abandon
	loggedFailure bool               // owned by registrar.logChanges
	// resolvedID is set by registrar.claimID, if the address has a wildcard host.
	resolvedID atomic.Pointer[string]

	mu      sync.Mutex
	node    discovery.Reader        // has the entry's login; set with reg; guarded by mu
	reg     *discovery.Registration // nil until register has succeeded; guarded by mu
	refusal error                   // why register has failed, or nil; guarded by mu
	// editFault is the Fault of the entry that the file now has in this one's place; guarded by mu.
	editFault error
}

// entryNode is a discovery.Node with an entry's login and session.
type entryNode struct {
	user discovery.Reader
	*sharedSession
}

// Tier bypasses an agent's cache, which may lag, and would load and store each service for one read.
func (n entryNode) Tier() tiers.Tier { return tiers.Uncached(n.user.Tier()) }

func (g *registrar) startEntry(s *settings.Service, shared *sharedSession) *serviceEntry {
	ctx, cancel := context.WithCancel(g.running)
	x := &serviceEntry{
		Service: s, session: shared, log: g.log.With("instance", s.Path()), cancel: cancel,
	}
	shared.users.Add(1)
	x.work.Go(func() { x.register(ctx, g) })
	return x
}

// id returns the ID of the instance. Until a wildcard host is resolved, the default ID contains it.
func (x *serviceEntry) id() string {
	if id := x.resolvedID.Load(); id != nil {
		return *id
	}
	return cmp.Or(x.Instance.ID, x.Instance.Addr)
}

// resolve returns the instance to register, with this host's address in place of a wildcard.
func (x *serviceEntry) resolve(ctx context.Context, g *registrar) (discovery.Instance, error) {
	i := x.Instance
	if !settings.HasWildcardHost(&i) {
		return i, nil
	}
	// Wait for the cluster. An agent that has started offline does not yet know which of the host's
	// addresses the members see, and could choose another one than before its restart.
	err := retry.Do(ctx, retry.Recoverable, func() error {
		_, err := x.session.Session(ctx)
		return err
	})
	if err == nil {
		err = settings.ResolveAddress(&i, g.node)
	}
	if err == nil {
		err = g.claimID(x, i.ID)
	}
	return i, err
}

// register retries until it has a registration, or ctx is done.
func (x *serviceEntry) register(ctx context.Context, g *registrar) {
	var user discovery.Reader
	for {
		var reg *discovery.Registration
		instance, err := x.resolve(ctx, g)
		if err == nil && user == nil {
			user, _, err = cli.LogIn(x.session.node, x.Login, x.log)
		}
		node := entryNode{user, x.session}
		if err == nil {
			reg, err = discovery.Register(ctx, node, x.Dir, instance)
		}
		x.mu.Lock()
		x.node, x.reg, x.refusal = node, reg, err
		x.mu.Unlock()
		if err == nil || retry.Sleep(ctx, registerRetry) != nil {
			return
		}
	}
}

// state returns the entry's node and its registration, which is nil if there is none yet.
func (x *serviceEntry) state() (discovery.Reader, *discovery.Registration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.node, x.reg
}

func (x *serviceEntry) replaced() bool {
	_, reg := x.state()
	return reg != nil && errors.Is(reg.Err(), discovery.ErrReplaced)
}

func (x *serviceEntry) registered() bool {
	_, reg := x.state()
	return reg != nil && reg.Registered()
}

// failure returns the reason why the entry or its registration was refused, or why the check is
// failing. It returns nil if there is none.
func (x *serviceEntry) failure() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reg == nil {
		return cmp.Or(x.Fault, x.refusal)
	}
	return x.reg.CheckErr()
}

func (x *serviceEntry) setEditFault(fault error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.editFault = fault
}

// problem returns the reason why the instance is not registered, fails its check or ignores an edit
// of its entry. It returns nil if there is none.
func (x *serviceEntry) problem() error {
	x.mu.Lock()
	reg, editFault := x.reg, x.editFault
	x.mu.Unlock()
	unregistered := errPending
	if reg != nil {
		unregistered = reg.Err()
	}
	err := cmp.Or(x.failure(), unregistered)
	if editFault == nil || x.Fault != nil {
		return err
	}

	ignored := fmt.Errorf("the edited entry is faulty, so its previous version runs until a restart: %w", editFault)
	if err != nil {
		return fmt.Errorf("%s; %w", err.Error(), ignored) // logChanges must not see errPending
	}
	return ignored
}

// isStarting reports whether the instance has neither become ready nor failed yet.
func (x *serviceEntry) isStarting(ctx context.Context) bool {
	switch {
	case x.failure() != nil || x.ended.Load():
		return false
	case !x.registered():
		return true
	case !x.Instance.Check.Mark:
		return false
	}
	node, _ := x.state()
	i, err := discovery.Get(ctx, node, x.Dir, x.id())
	return err != nil || i.State == discovery.Starting
}

// retire drains the instance, once the new entries of its service are ready or have failed. It
// does not wait after a takeover, because the registration would warn about a duplicate ID.
func (x *serviceEntry) retire(ctx context.Context, successors []*serviceEntry) {
	defer x.abandon()
	undecided := func(s *serviceEntry) bool { return s.isStarting(ctx) }
	for start := time.Now(); !x.replaced() && slices.ContainsFunc(successors, undecided); {
		if time.Since(start) >= successorTimeout || retry.Sleep(ctx, successorPoll) != nil {
			break
		}
	}
	if ctx.Err() != nil && slices.ContainsFunc(successors, func(s *serviceEntry) bool {
		return s.Path() == x.Path() || s.id() == x.id()
	}) {
		return // the next process takes the znode over
	}

	x.cancel()
	x.work.Wait()
	_, reg := x.state()
	if reg == nil {
		return
	}
	// Unlike Drain, Update waits for the end of an outage. If the session expired with a ready
	// instance, that would become a last resort.
	_ = reg.Update(ctx, func(i *discovery.Instance) {
		i.State, i.Since, i.By, i.Why = discovery.Draining, time.Now(), "", "removed from the services setting"
	})
	if err := reg.Drain(ctx, nil); err != nil {
		x.log.Warn(`failed to drain an instance that was removed from the services setting: if callers still use it, run "strata services remove"`,
			"err", err)
	}
}

// abandon stops the health check, and leaves the znode until its session expires.
func (x *serviceEntry) abandon() {
	x.cancel()
	x.work.Wait()
	if _, reg := x.state(); reg != nil {
		reg.Abandon()
	}
	x.session.release()
	x.ended.Store(true)
}
