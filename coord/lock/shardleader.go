package lock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// target is the JSON data of a member's znode in [Shards]. It holds the weight and name that the
// member declared, and the shards assigned to it.
type target struct {
	Weight int    `json:"weight"`
	Name   string `json:"name,omitempty"`
	Shards []int  `json:"shards,omitempty"`
}

func (t target) encode() []byte {
	data, _ := json.Marshal(t) // a target always marshals
	return data
}

var errInvalidTarget = errors.New("znode data is not a valid shard assignment")

func decodeTarget(data []byte) (target, error) {
	var t target
	if err := json.Unmarshal(data, &t); err != nil {
		return target{}, fmt.Errorf("%w: %w", errInvalidTarget, err)
	}
	if err := t.check(); err != nil {
		return target{}, err
	}
	return t, nil
}

func (t target) check() error {
	if t.Weight < 0 || t.Weight > MaxWeight || len(t.Shards) > MaxShards ||
		slices.ContainsFunc(t.Shards, func(shard int) bool {
			return shard < 0 ||
				shard >= MaxShards
		}) {
		return fmt.Errorf("%w: weight or shard number out of range", errInvalidTarget)
	}
	return nil
}

// lead campaigns to become the assigner, and assigns shards whenever it wins, until ctx is done.
func (s *Shards) lead(ctx context.Context) {
	e := NewElection(s.queue.node, s.queue.path+"/leader")
	var backoff retry.Backoff
	for ctx.Err() == nil {
		if leading, err := e.Campaign(ctx, s.queue.identifier); err == nil {
			s.assignAll(ctx, leading.Held)
			// Resign blocks at most until the session ends, which also ends the leadership.
			_ = leading.Resign(context.WithoutCancel(ctx))
		}
		_ = backoff.Wait(ctx)
	}
}

// assigner holds the state of the member that was elected to assign shards. Only the goroutine that
// runs assignAll uses it.
type assigner struct {
	*Shards
	claim        *claim // the claim on the leadership
	wake         notify.Signal
	missingSince map[string]time.Time // when each absent member was first missed, by name
}

// assignAll recomputes the shard assignment after every membership change, until ctx is done or the
// leadership is lost. Only the elected assigner watches the member list.
func (s *Shards) assignAll(ctx context.Context, leading *Held) {
	ctx, stop := joinContexts(ctx, leading.Context())
	defer stop()
	a := &assigner{Shards: s, claim: leading.claim, wake: notify.NewSignal(),
		missingSince: make(map[string]time.Time)}
	defer a.claim.tier.Unwatch(a.wake, "", tiers.ScopeAny)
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
	seats, err := a.members(ctx)
	if err != nil {
		return next, err
	}
	var was []byte
	if a.queue.keep > 0 {
		if was, err = a.readKept(ctx); err != nil {
			return next, err
		}
		seats, next = a.applyGracePeriod(seats, decodeKept(was))
	}
	shares := make([]share, len(seats))
	for i, m := range seats {
		shares[i] = m.share
	}
	ops := []tiers.Op{{Kind: tiers.OpCheck, Path: a.claim.path(), Version: tiers.AnyVersion}}
	changed := false
	for i, shards := range assign(a.count, shares) {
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
	if a.queue.keep > 0 {
		if now := encodeKept(seats); !bytes.Equal(now, was) {
			ops = append(ops, tiers.Op{Kind: tiers.OpSetData, Path: a.keptPath(), Data: now,
				Version: tiers.AnyVersion})
			changed = true
		}
	}
	if !changed {
		return next, nil
	}
	_, err = tiers.Do(ctx, a.claim.tier, tiers.Txn{Session: a.claim.session.ID(), Ops: ops})
	return next, err
}

// members reads the current members and sets a watch on the member list.
func (a *assigner) members(ctx context.Context) ([]shardMember, error) {
	t := a.claim.tier
	view, err := t.Read(ctx, tiers.Query{
		Path: a.membersPath(), Want: tiers.WantChildren, Watch: &tiers.WatchSpec{Watcher: a.wake,
			Scope: tiers.ScopeChildren}})
	if err != nil {
		return nil, err
	}
	var seats []shardMember
	for _, name := range view.Children {
		view, err := t.Read(ctx, tiers.Query{Path: a.membersPath() + "/" + name,
			Want: tiers.WantData})
		if errors.Is(err, tiers.ErrNoNode) {
			continue
		} else if err != nil {
			return nil, err
		}
		to, err := decodeTarget(view.Data)
		if err != nil {
			continue // ignore znodes that Shards did not create
		}
		seats = append(seats, shardMember{
			target: to, id: name, here: true, version: view.Stat.Version, created: view.Stat.Czxid,
			share: share{id: name, weight: to.Weight, has: to.Shards},
		})
	}
	return seats, nil
}
