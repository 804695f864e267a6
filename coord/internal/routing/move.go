package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// moveLevel is the feature level from which a route change can move znodes to the eventual
	// tier.
	moveLevel = 2
	// moveBatch is the number of znodes that are copied or purged at a time.
	moveBatch = 500
	// purgeTimeout limits one attempt to delete the znodes that a move between tiers has left
	// behind. The next attempt continues its work.
	purgeTimeout = 20 * time.Second
)

var errSuperseded = errors.New("the leader changed during the route change: check the routes, and retry if necessary")

// Move describes a route change that carries znodes from the strong to the eventual tree. ADR 22
// lists its steps and invariants. A Move is immutable.
type Move struct {
	From []Route `json:"from"` // the complete routes before the change
	To   []Route `json:"to"`
}

// has reports whether the route change moves path from the strong to the eventual tier.
func (m *Move) has(path string) bool {
	return Lookup(m.To, path).tree() == TierEventual && Lookup(m.From, path).tree() == TierStrong &&
		!isAtOrBelow(path, "/zookeeper")
}

// prefixes returns the route prefixes that move to the eventual tier, parents first.
func (m *Move) prefixes() (all []string) {
	for _, d := range differences(m.From, m.To, sameTree) {
		if m.has(d.prefix) {
			all = append(all, d.prefix)
		}
	}
	return all
}

// touches reports whether path or any path below it moves to the eventual tier.
func (m *Move) touches(path string) bool {
	return m.has(path) ||
		slices.ContainsFunc(m.prefixes(), func(p string) bool { return isAtOrBelow(p, path) })
}

// staysAbove reports whether a route at or below path still uses the strong tier's storage after
// the move.
func (m *Move) staysAbove(path string) bool {
	return slices.ContainsFunc(m.To, func(r Route) bool {
		return r.tree() == TierStrong && isAtOrBelow(r.Prefix, path)
	})
}

// walk calls visit for each local znode that is to move to the eventual tier, parents first, until
// visit returns false.
func (m *Move) walk(t *strong.Tier, visit func(*strong.Znode) bool) {
	prefixes, more := m.prefixes(), true
	for _, root := range prefixes {
		strong.Walk(t, root, func(z *strong.Znode) bool {
			if !more || !m.has(z.Path) || z.Path != root && slices.Contains(prefixes, z.Path) {
				return false
			}
			more = visit(z)
			return more
		})
	}
}

// switched reports whether a move of znodes to the eventual tier has reached the point where the
// new routes are in effect. Before that, the znodes are being copied (s.Closed is not empty), or
// the move was aborted.
func (s *Settings) switched() bool { return s.Move != nil && SameTrees(s.Routes, s.Move.To) }

// move switches from the old to the new settings, and copies the affected znodes from the strong to
// the eventual tier. The caller holds the committer's lock.
func (r *Rerouter) move(ctx context.Context, c *Change, was, now *Settings) (*ChangeResult, error) {
	m := &Move{From: was.Routes, To: now.Routes}
	result, err := r.planMove(ctx, m)
	if err != nil {
		return nil, err
	}
	if result.Settings = *now; c.Dry {
		return result, nil
	}
	if err := result.Move.refusal(); err != nil {
		return nil, err
	}
	term := r.raft.Status().Term
	paused := was.clone()
	paused.Revision, paused.Closed, paused.Move = was.Revision+1, m.prefixes(), m
	if err := r.committer.Commit(&paused); err != nil {
		return nil, err
	}
	err = r.copyZnodes(ctx, &paused, result.Move)
	if r.raft.Status().Term != term || r.agreement.Current().Revision != paused.Revision {
		return nil, errSuperseded // the next leader resumes the old routes
	}
	if err != nil {
		return nil, errors.Join(err, r.committer.reopen())
	}
	now.Revision, now.Move = paused.Revision+1, m
	if err := r.committer.Commit(now); err != nil {
		return nil, &tiers.UnknownOutcomeError{Cause: err}
	}
	r.log.Info("moved znodes to the eventual tier", "routes", now.Routes,
		"znodes", result.Move.Znodes)
	if err := r.finishMove(ctx); err != nil {
		r.log.Warn("failed to delete the moved znodes from the strong tier; will retry", "err", err)
	}
	result.Settings = *now
	return result, nil
}

// copyZnodes copies the moving znodes to the eventual tier while writes to them are blocked, and
// waits until every member has stored them. It updates the totals in plan.
func (r *Rerouter) copyZnodes(ctx context.Context, paused *Settings, plan *MovePlan) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	if err := r.clearEventual(ctx, paused, r.confirmWithRetry); err != nil {
		return err
	}
	// All members have finished their writes to the moving paths. Wait until the local tree
	// includes those writes before copying it.
	if err := tiers.Sync(ctx, r.raft, "/"); err != nil {
		return err
	}
	znodes := r.collect(paused.Move, plan)
	if err := plan.refusal(); err != nil {
		return err
	}
	for batch := range slices.Chunk(znodes, moveBatch) {
		err := r.fenced(paused, func() error { return r.table.importer.Write(batch) })
		if err != nil {
			return err
		}
	}
	protect := func() error { return r.table.protectMounts(paused.Move.From, paused.Move.To) }
	if err := r.fenced(paused, protect); err != nil {
		return err
	}
	known := r.table.importer.Known()
	replies, err := r.confirmWithRetry(ctx,
		&moveRequest{Revision: paused.Revision, Await: encodeVector(known), Adopt: true})
	if err != nil {
		return err
	}
	// Also wait until all members have the updates by which sessions took over their copied
	// ephemeral znodes. An update that arrived after the routes switch could undo a delete.
	for _, x := range replies {
		known = known.Join(decodeVector(x.Known))
	}
	_, err = r.confirmWithRetry(ctx,
		&moveRequest{Revision: paused.Revision, Await: encodeVector(known)})
	return err
}

// fenced calls the write function only if s is still the current revision of the settings. A former
// leader that has confirmed a later revision therefore cannot keep writing for an earlier one.
func (r *Rerouter) fenced(s *Settings, write func() error) error {
	r.fence.Lock()
	defer r.fence.Unlock()
	if r.agreement.Current().Revision != s.Revision {
		return errSuperseded
	}
	return write()
}

// clearEventual deletes any znodes that the eventual tier holds at the paths of a move. When it
// returns nil, no member has such a znode, in memory or on disk, and this member has received all
// their tombstones.
func (r *Rerouter) clearEventual(
	ctx context.Context, s *Settings,
	confirm func(context.Context, *moveRequest) ([]moveReply, error),
) error {
	importer := r.table.importer
	for ctx.Err() == nil {
		replies, err := confirm(ctx,
			&moveRequest{Revision: s.Revision, Await: encodeVector(importer.Known())})
		if err != nil {
			return err
		}
		live := 0
		for _, x := range replies {
			live += x.Live
			if err := importer.Await(ctx, decodeVector(x.Known)); err != nil {
				return fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
			}
		}
		if live == 0 {
			return nil
		}
		if err := r.fenced(s, func() error {
			importer.Clear(s.Move.has)
			return nil
		}); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: delete hidden znodes from the eventual tier: %w", tiers.ErrUnavailable,
		ctxerr.Of(ctx))
}

// finishMove deletes the redundant copy of moved znodes: the one in the strong tier after a
// completed move, or in the eventual tier after an aborted one. It then clears Settings.Move. The
// caller holds the committer's lock.
func (r *Rerouter) finishMove(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, purgeTimeout)
	defer cancel()
	s := r.agreement.Current()
	switch {
	case s.Move == nil || len(s.Closed) > 0:
		return nil
	case s.switched():
		if _, err = r.confirm(ctx, &moveRequest{Revision: s.Revision}); err == nil {
			err = r.purgeStrong(ctx, &s)
		}
	default:
		err = r.clearEventual(ctx, &s, r.confirm)
	}
	if err != nil {
		return fmt.Errorf("finish moving %v: %w", s.Move.prefixes(), err)
	}
	s.Revision, s.Move = s.Revision+1, nil
	return r.committer.Commit(&s)
}

// purgeStrong deletes the moved znodes from the strong tier. A znode with a descendant route that
// stays in that tier is kept, and only loses its data.
func (r *Rerouter) purgeStrong(ctx context.Context, s *Settings) error {
	var ops []tiers.Op
	s.Move.walk(r.raft, func(z *strong.Znode) bool {
		op := tiers.Op{Kind: tiers.OpDelete, Path: z.Path, Version: tiers.AnyVersion}
		if z.Stat.EphemeralOwner == 0 && s.Move.staysAbove(z.Path) {
			op.Kind = tiers.OpSetData
		}
		if op.Kind == tiers.OpDelete || len(z.Data) > 0 {
			ops = append(ops, op)
		}
		return true
	})
	slices.Reverse(ops) // children first
	for batch := range slices.Chunk(ops, moveBatch) {
		var pending []*tiers.Pending
		if err := r.fenced(s, func() error {
			for _, op := range batch {
				_, rules := strong.RulesOf(r.raft, op.Path)
				pending = append(pending, r.raft.Submit(ctx, tiers.Txn{
					Caller: []tiers.Identity{{Scheme: "super"}}, Ops: []tiers.Op{op},
					Checked: rules,
				}))
			}
			return nil
		}); err != nil {
			return err
		}
		for _, p := range pending {
			if _, err := p.Wait(ctx); err != nil && !errors.Is(err, tiers.ErrNoNode) {
				return err
			}
		}
	}
	return nil
}
