package config

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// plans caches the rollout plan, the znode that lists the releases being rolled out, for a Value,
// Group or Reader.
type plans struct {
	// tier is the tier from which the plan is read. It bypasses an agent's cache, because keeping a
	// cached subtree fresh costs regular traffic, and the plan rarely changes.
	tier  tiers.Tier
	beats heartbeats

	// These semaphores are acquired before mu, and are held across requests. They are channels,
	// because a goroutine that waits for a mutex stops the clock of testing/synctest.
	entering chan struct{} // serializes enter and leave
	reading  chan struct{} // serializes reads of the plan

	watching bool // the watch on the plan is set; guarded by entering

	mu     sync.Mutex
	users  map[planUser]struct{} // guarded by mu
	known  bool                  // no event has arrived since data was read; guarded by mu
	data   []byte                // guarded by mu
	at     tiers.Zxid            // the Mzxid of data; guarded by mu
	err    error                 // error of the most recent read; guarded by mu
	failed time.Time             // when that read failed; guarded by mu

	generation uint32 // tiers.Contract.Generation of data; guarded by mu

	samples map[string]sample // the latest results of the users' metrics, by name; guarded by mu
}

// planUser is notified when the rollout plan changes. Its method must not block.
type planUser interface{ planChanged(ev tiers.Event) }

func newPlans(node Node) *plans {
	return &plans{
		tier: tiers.Uncached(node.Tier()), users: make(map[planUser]struct{}),
		entering: make(chan struct{}, 1), reading: make(chan struct{}, 1),
		samples: make(map[string]sample),
	}
}

// enter subscribes u to changes of the rollout plan, until leave is called.
func (p *plans) enter(u planUser) error {
	p.entering <- struct{}{}
	defer func() { <-p.entering }()
	p.mu.Lock()
	p.users[u] = struct{}{}
	p.known = p.known && p.watching // the cached plan may be outdated if nothing was watching it
	p.mu.Unlock()
	if p.watching {
		return nil
	}
	err := p.tier.AddWatch(stage.PlanPath, tiers.ScopePersistent, p)
	p.watching = err == nil
	return err
}

func (p *plans) leave(u planUser) {
	p.entering <- struct{}{}
	defer func() { <-p.entering }()
	p.mu.Lock()
	_, was := p.users[u]
	delete(p.users, u)
	last := was && len(p.users) == 0
	p.mu.Unlock()
	if last {
		p.tier.Unwatch(p, "", tiers.ScopeAny)
		p.watching = false
	}
}

// Notify implements tiers.Watcher. It invalidates the cached plan and notifies all subscribers.
func (p *plans) Notify(ev tiers.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known, p.failed = false, time.Time{}
	for u := range p.users {
		u.planChanged(ev)
	}
}

const (
	// planTimeout limits how long reading the list of active rollouts can delay the reading of
	// configuration values.
	planTimeout = time.Second
	// planPause is the delay before a failed read of the list of active rollouts is retried.
	planPause = time.Second
)

// read returns the encoded list of active rollouts and the zxid of its last change. On failure,
// it returns the last known list.
func (p *plans) read(ctx context.Context) ([]byte, tiers.Zxid, error) {
	select {
	case p.reading <- struct{}{}:
		defer func() { <-p.reading }()
	case <-ctx.Done():
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.data, p.at, ctxerr.Of(ctx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if g := p.tier.Contract(stage.PlanPath).Generation; g != p.generation {
		p.generation, p.known, p.data, p.at = g, false, nil, 0
	}
	if p.known || time.Since(p.failed) < planPause {
		return p.data, p.at, p.err
	}
	p.known = true // Notify resets this if the plan changes during the read
	p.mu.Unlock()
	// The plan in a saved state may stage the value that has crashed this host, and its rollback
	// could not arrive.
	ctx, cancel := context.WithTimeout(sideband.WithholdSavedState(ctx), planTimeout)
	defer cancel()
	v, err := p.tier.Read(ctx, tiers.Query{Path: stage.PlanPath, Want: tiers.WantData,
		Prefix: true})
	p.mu.Lock()
	p.failed = time.Time{}
	p.err = err
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		p.data, p.err = nil, nil
	case err != nil:
		p.known, p.failed = false, time.Now()
	case v.Stat.Mzxid >= p.at:
		p.data, p.at = v.Data, v.Stat.Mzxid
	}
	return p.data, p.at, p.err
}

// checkStaged checks that the new values that release r gives to its canaries still exist. It
// returns tiers.ErrNoNode if the rollout has finished or a restore has discarded them.
func (p *plans) checkStaged(ctx context.Context, r *stage.Release, at tiers.Zxid) error {
	_, err := p.tier.Read(ctx, tiers.Query{Path: stage.ValuesPath + "/" + r.Name,
		Want: tiers.WantStat, AtLeast: at, Prefix: true})
	return err
}

var errProtected = errors.New("the value is protected by an ACL, and was either staged without write permission or modified after staging")

// value reads the new value that a rollout gives to its canary hosts for one path. The read uses
// the ACL identities of t, and reflects at least the given zxid. It returns tiers.ErrNoNode if the
// rollout has ended.
//
// The new value is kept in a separate znode that could be forged. If an ACL protects the target
// znode, value therefore requires proof that an authorized client wrote the new value, and
// otherwise returns errProtected.
func (p *plans) value(
	ctx context.Context, t tiers.Tier, r *stage.Release, change int, at tiers.Zxid,
) ([]byte, error) {
	c := &r.Changes[change]
	t = tiers.Uncached(t)
	may, err := steps.IsOpen(ctx, p.tier, c.Path, at)
	if err == nil && !may && !c.Deleted {
		may, err = stage.WriteAuthorized(ctx, t, r.Name, *c, at)
	}
	switch {
	// the leader has not yet copied the path's ACL to the staged value
	case errors.Is(err, tiers.ErrNoAuth):
		return nil, fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
	case err != nil:
		return nil, err
	case !may:
		return nil, errProtected
	case c.Deleted:
		return nil, p.checkStaged(ctx, r, at)
	}
	v, err := t.Read(ctx, tiers.Query{Path: stage.ValuePath(r.Name, c.Path),
		Want: tiers.WantData, AtLeast: at, Prefix: true})
	return v.Data, err
}
