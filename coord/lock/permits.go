package lock

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// A semaphore's contenders take turns at a mutex, as kazoo and Curator require. The head of that
// queue either takes its permits and leaves within a few round trips, or keeps the mutex while it
// waits for permits. TryAcquire must wait in the first case, and fail in the second.
//
// A head that wants one permit waits only while none is free, which any client can see. A head that
// waits for several rewrites its znode, so that its version is not 0. A head that has crashed does
// not; it counts as waiting after maxTurnChecks checks.
const (
	turnCheckInterval = 250 * time.Millisecond
	maxTurnChecks     = 8
)

// tryTurn acquires the semaphore's mutex, or fails with ErrHeld if that would wait for permits.
func (s *Semaphore) tryTurn(ctx context.Context, weight int) (*Held, error) {
	session, err := s.turn.session(ctx)
	if err != nil {
		return nil, err
	}
	pool := s.newPool(steps.Consistent(session.Tier()))
	if _, err := pool.checkHead(ctx, weight); err != nil {
		return nil, err
	}
	return s.turn.acquire(ctx, func(c *contender, ctx context.Context) error {
		waiting, stop := context.WithCancel(ctx)
		blocked := make(chan error, 1)
		go func() {
			defer stop()
			blocked <- pool.monitorHead(waiting, c.names[0], weight)
		}()
		err := c.wait(waiting)
		stop()
		if reason := <-blocked; err != nil && reason != nil {
			return reason
		}
		return err
	})
}

// awaitPermits blocks until the requested number of permits is free. Only the contender at the head
// of the queue watches the permits, so a release wakes one contender.
func (s *Semaphore) awaitPermits(ctx context.Context, turn *claim, weight int, wait bool) error {
	wake, pool := notify.NewSignal(), s.newPool(turn.tier)
	defer turn.tier.Unwatch(wake, "", tiers.ScopeAny)
	announced := weight == 1
	return recheckingLoop(wake).Run(ctx, func() (bool, error) {
		err := pool.checkFree(ctx, weight, turn.listed,
			&tiers.WatchSpec{Watcher: wake, Scope: tiers.ScopeChildren})
		if !wait || !errors.Is(err, ErrHeld) {
			return !retry.Transient(err), err
		}
		if !announced {
			// After a failure, TryAcquire calls only take longer to give up.
			err = steps.ApplyInSession(ctx, turn.tier, turn.session.ID(),
				steps.Set(turn.path(), s.identifier))
			announced = err == nil
		}
		return false, nil
	})
}

// permitPool counts a semaphore's permits for one call. It is not safe for concurrent use.
type permitPool struct {
	*Semaphore
	tier     tiers.Tier
	verified map[string]bool // the children that are known to be permits
}

func (s *Semaphore) newPool(t tiers.Tier) *permitPool {
	return &permitPool{s, t, make(map[string]bool)}
}

// monitorHead returns ErrHeld when a contender ahead of own waits for permits, or nil when ctx is
// done. It counts checks instead of time, so that an outage or a slow link does not end the wait.
func (p *permitPool) monitorHead(ctx context.Context, own string, weight int) error {
	previous, checks := "", 0
	for retry.Sleep(ctx, turnCheckInterval) == nil {
		head, err := p.checkHead(ctx, weight)
		if err != nil || head != previous || head == own {
			previous, checks = head, 0
		}
		checks++
		if errors.Is(err, ErrHeld) || checks == maxTurnChecks {
			return ErrHeld
		}
	}
	return nil
}

// checkHead returns the head of the queue, or "" if it is empty. If there is one, it fails with
// ErrHeld if that contender is waiting or too few permits are free.
func (p *permitPool) checkHead(ctx context.Context, weight int) (head string, err error) {
	queue, err := p.tier.Read(ctx, queueQuery(p.turn.path))
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return "", err
	}
	if head = lowest(queue.Children); head == "" {
		return "", nil
	}
	view, err := p.tier.Read(ctx, tiers.Query{Path: p.turn.path + "/" + head, Want: tiers.WantStat,
		AtLeast: queue.Zxid, Prefix: true})
	if err == nil && view.Stat.Version != 0 {
		return head, ErrHeld
	}
	return head, p.checkFree(ctx, weight, queue.Zxid, nil)
}

// checkFree fails with ErrHeld unless weight permits are free in a state that includes zxid since.
func (p *permitPool) checkFree(
	ctx context.Context, weight int, since tiers.Zxid, watch *tiers.WatchSpec,
) error {
	view, err := p.tier.Read(ctx, tiers.Query{
		Path: p.pool, Want: tiers.WantChildren, AtLeast: since, Prefix: true, Watch: watch,
	})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) { // claim.enter creates a missing parent
		return err
	}
	if len(view.Children)+weight <= p.capacity {
		return nil
	}
	used, err := p.count(ctx, view.Children, max(since, view.Zxid))
	if err == nil && used+weight > p.capacity {
		return ErrHeld
	}
	return err
}

// count returns the number of permits among the children. In kazoo's layout, the name alone does
// not prove that a child is a permit, because applications also name znodes after UUIDs and hashes.
func (p *permitPool) count(
	ctx context.Context, children []string, since tiers.Zxid,
) (used int, err error) {
	var unverified []tiers.Part
	for _, name := range children {
		switch path := p.pool + "/" + name; {
		case p.verified[path], p.curator && strings.Contains(name, "lease-"):
			used++
		case !p.curator && locknames.KazooPermit.MatchString(name):
			unverified = append(unverified, tiers.Part{Path: path, Want: tiers.WantStat})
		}
	}
	query := tiers.Query{Parts: unverified, AtLeast: since, Prefix: true}
	for i, r := range batch.Follow(ctx, p.tier, query) {
		switch {
		case r.View.Stat.EphemeralOwner != 0, errors.Is(r.Err, tiers.ErrNoAuth):
			p.verified[unverified[i].Path] = true
			used++
		case batch.Failed(r.Err):
			return 0, r.Err
		}
	}
	return used, nil
}
