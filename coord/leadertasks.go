package coord

import (
	"cmp"
	"context"
	"time"

	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/internal/servicedir"
	"github.com/strata-coord/strata/tiers"
)

const (
	// collectEvery is how often a leader looks for pieces of large values that are not needed.
	collectEvery = time.Minute
	// steerEvery is how often it looks after staged releases.
	steerEvery = time.Second
)

// whileLeading calls step again and again while this member leads, and the cluster has what came
// after release 0.1.0. Otherwise it calls forget: another leader goes on.
func (m *member) whileLeading(
	ctx context.Context, every time.Duration, step func(context.Context), forget func(),
) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !m.strong.Leads() || m.strong.Level() == 0 {
			forget()
			continue
		}
		step(ctx)
	}
}

// collectPieces deletes pieces of large values that are not needed.
func (m *member) collectPieces(ctx context.Context) {
	c := large.NewCollector(m.strong)
	m.whileLeading(ctx, collectEvery, func(ctx context.Context) {
		switch n, err := c.Collect(ctx); {
		case err != nil && ctx.Err() == nil:
			m.log.Warn("pieces of old values are not deleted; trying again", "err", err)
		case n > 0:
			m.log.Debug("deleted pieces of old values", "znodes", n)
		}
	}, c.Forget)
}

// cleanServices deletes the empty services that registrations have created.
func (m *member) cleanServices(ctx context.Context) {
	c := servicedir.Cleaner{
		Tier: tiers.As(m.tier, tiers.Identity{Scheme: "super"}),
		InUse: func(ctx context.Context, dir string) (bool, error) {
			w, err := discovery.Follow(ctx, ownTree{m}, dir)
			if err != nil {
				return false, err
			}
			defer w.Close()
			return w.Set().Len() > 0 || w.Set().Rule() != discovery.Live, nil
		},
	}
	interval := cmp.Or(m.cfg.ContainerCheckInterval, collectEvery)
	m.whileLeading(ctx, interval, func(ctx context.Context) {
		if err := c.Clean(ctx); err != nil && ctx.Err() == nil {
			m.log.Debug("failed to delete empty services; will retry", "err", err)
		}
	}, c.Reset)
}

// steerRollouts has staged releases go on or back.
func (m *member) steerRollouts(ctx context.Context) {
	s := rollout.NewSteerer(ownTree{m})
	defer s.Forget()
	m.whileLeading(ctx, steerEvery, func(ctx context.Context) {
		if err := s.Step(ctx); err != nil && ctx.Err() == nil {
			m.log.Warn("a staged release does not go on; trying again", "err", err)
		}
	}, s.Forget)
}

// ownTree is the tree of a member for its own use.
type ownTree struct{ m *member }

func (t ownTree) Tier() tiers.Tier { return t.m.tier }

// Alone tells package discovery that the member may not know how the others are.
func (t ownTree) Alone() bool { return t.m.alone() }
