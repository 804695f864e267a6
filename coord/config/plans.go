package config

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// plans knows the plan of the staged releases, for a value or all of a group.
type plans struct {
	// tier makes no copies: an agent would follow the plan, which hardly ever changes
	tier  tiers.Tier
	beats heartbeats

	entering sync.Mutex // held while a user comes or goes. Before mu
	reading  sync.Mutex // held while the plan is read. Before mu

	mu     sync.Mutex
	users  map[planUser]struct{} // guarded by mu
	known  bool                  // nothing was heard since data was read. Guarded by mu
	data   []byte                // guarded by mu
	at     tiers.Zxid            // of data. Guarded by mu
	err    error                 // of the last read. Guarded by mu
	failed time.Time             // when that was. Guarded by mu

	generation uint32 // tiers.Contract.Generation of data; guarded by mu
}

// planUser hears that the plan has changed. It must not block.
type planUser interface{ planChanged(ev tiers.Event) }

func newPlans(node Node) *plans {
	return &plans{tier: tiers.Uncopied(node.Tier()), users: make(map[planUser]struct{})}
}

// enter has u told of changes until leave.
func (p *plans) enter(u planUser) error {
	p.entering.Lock()
	defer p.entering.Unlock()
	p.mu.Lock()
	p.users[u] = struct{}{}
	first := len(p.users) == 1
	p.known = p.known && !first // nobody has listened
	p.mu.Unlock()
	if !first {
		return nil
	}
	return p.tier.AddWatch(stage.PlanPath, tiers.ScopePersistent, p)
}

func (p *plans) leave(u planUser) {
	p.entering.Lock()
	defer p.entering.Unlock()
	p.mu.Lock()
	_, was := p.users[u]
	delete(p.users, u)
	last := was && len(p.users) == 0
	p.mu.Unlock()
	if last {
		p.tier.Unwatch(p, "", tiers.ScopeAny)
	}
}

// Notify says that the plan has changed.
func (p *plans) Notify(ev tiers.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known, p.failed = false, time.Time{}
	for u := range p.users {
		u.planChanged(ev)
	}
}

const (
	// planTimeout bounds how long the plan may hold up values.
	planTimeout = time.Second
	// planPause is how long a plan that could not be read is not read again.
	planPause = time.Second
)

// read returns the plan, and its place among the commits.
func (p *plans) read(ctx context.Context) ([]byte, tiers.Zxid, error) {
	p.reading.Lock()
	defer p.reading.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if g := p.tier.Contract(stage.PlanPath).Generation; g != p.generation {
		p.generation, p.known, p.data, p.at = g, false, nil, 0
	}
	if p.known || time.Since(p.failed) < planPause {
		return p.data, p.at, p.err
	}
	p.known = true // unless something is heard meanwhile
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	v, err := p.tier.Read(ctx, tiers.Query{Path: stage.PlanPath, Want: tiers.WantData,
		Prefix: true})
	p.mu.Lock()
	p.failed = time.Time{}
	switch p.err = err; {
	case errors.Is(err, tiers.ErrNoNode):
		p.data, p.err = nil, nil
	case err != nil:
		p.known, p.failed = false, time.Now()
	case v.Stat.Mzxid >= p.at:
		p.data, p.at = v.Data, v.Stat.Mzxid
	}
	return p.data, p.at, p.err
}

// checkStaged returns tiers.ErrNoNode if the staged values of r no longer exist, because r has
// finished or a restore has discarded them.
func (p *plans) checkStaged(ctx context.Context, r *stage.Release, at tiers.Zxid) error {
	_, err := p.tier.Read(ctx, tiers.Query{Path: stage.ValuesPath + "/" + r.Name,
		Want: tiers.WantStat, AtLeast: at, Prefix: true})
	return err
}

var errProtected = errors.New("not everybody may write the value: the new one is not by somebody " +
	"who may, or others have changed the value since")

// value reads the new value of a change, as t's identities, in a state that has the plan of the
// commit at. Everybody may write staged values, so where not everybody may write the znode, one
// counts only if somebody has vouched for it. Errors: errProtected; tiers.ErrNoNode if the release
// has ended.
func (p *plans) value(
	ctx context.Context, t tiers.Tier, r *stage.Release, change int, at tiers.Zxid,
) ([]byte, error) {
	c := &r.Changes[change]
	t = tiers.Uncopied(t)
	may, err := steps.IsOpen(ctx, p.tier, c.Path, at)
	if err == nil && !may && !c.Deleted {
		may, err = stage.Vouched(ctx, t, r.Name, c.Path, at)
	}
	switch {
	case errors.Is(err, tiers.ErrNoAuth): // the leader has not seen yet who may read the path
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
