package sharding

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// assigner is the coordinator of the [Lists] layout. Only the goroutine that runs coordinate uses
// it.
type assigner struct {
	*Lists
	term         term
	wake         notify.Signal
	missingSince map[string]time.Time // when each absent member was first missed, by name
}

// coordinate recomputes the assignment after every membership change. It retries all errors itself,
// because a new assigner would restart the grace periods.
func (l *Lists) coordinate(ctx context.Context, t term) error {
	a := &assigner{Lists: l, term: t, wake: notify.NewSignal(),
		missingSince: make(map[string]time.Time)}
	defer t.tier().Unwatch(a.wake, "", tiers.ScopeAny)
	var backoff retry.Backoff
	for ctx.Err() == nil {
		next, err := a.assignOnce(ctx)
		if err != nil {
			// The retry reads the member list again, so it also picks up intervening changes.
			_ = backoff.Wait(ctx)
			continue
		}
		backoff.Reset()
		a.awaitChange(ctx, next)
	}
	return context.Cause(ctx)
}

// awaitChange waits for a membership change, or until next if it is not zero. The caller checks
// ctx.
func (a *assigner) awaitChange(ctx context.Context, next time.Time) {
	if next.IsZero() {
		_ = a.wake.Wait(ctx)
	} else {
		_ = a.wake.WaitFor(ctx, time.Until(next))
	}
}

// shardMember is a candidate for shard assignment: either a present member, or an absent one within
// its grace period.
type shardMember struct {
	target
	id      string // znode name; for an absent member, a name that no znode can have
	here    bool
	version int32
	created tiers.Zxid
	share   share
}

// assignOnce computes and writes the shard assignment. The transaction commits only if this member
// is still the assigner and no member's znode has changed since it was read, so a shard is never
// assigned twice. next is when the earliest grace period ends, or zero if none is running.
func (a *assigner) assignOnce(ctx context.Context) (next time.Time, err error) {
	seats, err := a.readMembers(ctx, a.term.tier(),
		&tiers.WatchSpec{Watcher: a.wake, Scope: tiers.ScopeChildren})
	if err != nil {
		return next, err
	}
	var was []byte
	if a.Keep > 0 {
		if was, err = a.readKept(ctx); err != nil {
			return next, err
		}
		seats, next = a.applyGracePeriod(seats, decodeKept(was))
	}
	shares := make([]share, len(seats))
	for i, m := range seats {
		shares[i] = m.share
	}
	var ops []tiers.Op
	changed := false
	for i, shards := range assign(a.Count, shares) {
		m := &seats[i]
		same := slices.Equal(shards, m.Shards)
		m.Shards = shards
		path := a.membersPath() + "/" + m.id
		switch {
		case !m.here:
		case same:
			ops = append(ops, tiers.Op{Kind: tiers.OpCheck, Path: path, Version: m.version})
		default:
			ops = append(ops, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: m.encode(),
				Version: m.version})
			changed = true
		}
	}
	if a.Keep > 0 {
		if now := encodeKept(seats); !bytes.Equal(now, was) {
			ops = append(ops, tiers.Op{Kind: tiers.OpSetData, Path: a.keptPath(), Data: now,
				Version: tiers.AnyVersion})
			changed = true
		}
	}
	if !changed {
		return next, nil
	}
	_, err = a.term.commit(ctx, ops...)
	return next, err
}

// readMembers reads the current members. watch, if not nil, is set on the member list.
func (l *Lists) readMembers(
	ctx context.Context, t tiers.Tier, watch *tiers.WatchSpec,
) ([]shardMember, error) {
	view, err := t.Read(ctx,
		tiers.Query{Path: l.membersPath(), Want: tiers.WantChildren, Watch: watch})
	if err != nil {
		return nil, err
	}
	var seats []shardMember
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
		seats = append(seats, shardMember{
			target: to, id: name, here: true, version: view.Stat.Version, created: view.Stat.Czxid,
			share: share{id: name, weight: to.Weight, has: to.Shards},
		})
	}
	return seats, nil
}
