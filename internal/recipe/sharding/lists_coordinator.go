package sharding

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// listCoordinator connects the planner to the [Lists] layout. It makes no placement decisions: it
// reads the members, calls [assign] and stores the result. Only the goroutine that runs coordinate
// uses it.
//
// It cannot share the loop of [coordinator], which follows a change feed and stores each step of a
// move. lock.Shards must also work on tiers without a feed, and its workers report no progress.
// They expect their final shards in their own znodes.
type listCoordinator struct {
	*Lists
	term         term
	wake         notify.Signal
	missingSince map[string]time.Time // when each absent member was first missed, by name
}

// coordinate recomputes the assignment after every membership change. It retries all errors itself,
// because a new coordinator would restart the grace periods.
func (l *Lists) coordinate(ctx context.Context, t term) error {
	c := &listCoordinator{Lists: l, term: t, wake: notify.NewSignal(),
		missingSince: make(map[string]time.Time)}
	defer t.tier().Unwatch(c.wake, "", tiers.ScopeAny)
	var backoff retry.Backoff
	for ctx.Err() == nil {
		next, err := c.assignOnce(ctx)
		if err != nil {
			// The retry reads the member list again, so it also picks up intervening changes.
			_ = backoff.Wait(ctx)
			continue
		}
		backoff.Reset()
		c.awaitChange(ctx, next)
	}
	return ctxerr.Of(ctx)
}

// awaitChange waits for a membership change, or until next if it is not zero. The caller checks
// ctx.
func (c *listCoordinator) awaitChange(ctx context.Context, next time.Time) {
	if next.IsZero() {
		_ = c.wake.Wait(ctx)
	} else {
		_ = c.wake.WaitFor(ctx, time.Until(next))
	}
}

// listMember is a candidate for shard assignment: either a present member, or an absent one within
// its grace period.
type listMember struct {
	target
	id      string // znode name; for an absent member, a name that no znode can have
	present bool
	version int32
	created tiers.Zxid
	share   share
}

// assignOnce computes and writes the shard assignment. The transaction commits only if this member
// is still the coordinator and no member's znode has changed since it was read, so a shard is never
// assigned twice. next is when the earliest grace period ends, or zero if none is running.
func (c *listCoordinator) assignOnce(ctx context.Context) (next time.Time, err error) {
	members, err := c.readMembers(ctx, c.term.tier(),
		&tiers.WatchSpec{Watcher: c.wake, Scope: tiers.ScopeChildren})
	if err != nil {
		return next, err
	}
	var stored []byte
	if c.Keep > 0 {
		if stored, err = c.readKept(ctx); err != nil {
			return next, err
		}
		members, next = c.applyGracePeriod(members, decodeKept(stored))
	}

	shares := make([]share, len(members))
	for i, m := range members {
		shares[i] = m.share
	}
	var ops []tiers.Op
	changed := false
	for i, shards := range assign(c.Count, shares) {
		m := &members[i]
		same := slices.Equal(shards, m.Shards)
		m.Shards = shards
		path := c.membersPath() + "/" + m.id
		switch {
		case !m.present:
		case same:
			ops = append(ops, tiers.Op{Kind: tiers.OpCheck, Path: path, Version: m.version})
		default:
			ops = append(ops, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: m.encode(),
				Version: m.version})
			changed = true
		}
	}
	if c.Keep > 0 {
		if now := encodeKept(members); !bytes.Equal(now, stored) {
			ops = append(ops, tiers.Op{Kind: tiers.OpSetData, Path: c.keptPath(), Data: now,
				Version: tiers.AnyVersion})
			changed = true
		}
	}

	if !changed {
		return next, nil
	}
	_, err = c.term.commit(ctx, ops...)
	return next, err
}

// readMembers reads the current members. It sets watch on the member list.
func (l *Lists) readMembers(
	ctx context.Context, t tiers.Tier, watch *tiers.WatchSpec,
) ([]listMember, error) {
	view, err := t.Read(ctx,
		tiers.Query{Path: l.membersPath(), Want: tiers.WantChildren, Watch: watch})
	if err != nil {
		return nil, err
	}
	var members []listMember
	for _, name := range view.Children {
		view, err := t.Read(ctx, tiers.Query{Path: l.membersPath() + "/" + name,
			Want: tiers.WantData})
		if errors.Is(err, tiers.ErrNoNode) {
			continue
		} else if err != nil {
			return nil, err
		}
		to, err := decodeTarget(view.Data)
		if err != nil {
			continue // ignore znodes that lock.Shards did not create
		}
		members = append(members, listMember{
			target: to, id: name, present: true, version: view.Stat.Version,
			created: view.Stat.Czxid,
			share:   share{id: name, weight: to.Weight, has: to.Shards},
		})
	}
	return members, nil
}
