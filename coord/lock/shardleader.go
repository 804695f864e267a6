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

// target is the data of a member of [Shards], as JSON: what it has said of itself, and the shards
// that it is to have.
type target struct {
	Weight int    `json:"weight"`
	Name   string `json:"name,omitempty"`
	Shards []int  `json:"shards,omitempty"`
}

func (t target) encode() []byte {
	data, _ := json.Marshal(t) // of such fields, it never fails
	return data
}

var errNoTarget = errors.New("the znode's data is not that of a member of shards")

func decodeTarget(data []byte) (target, error) {
	var t target
	if err := json.Unmarshal(data, &t); err != nil {
		return target{}, fmt.Errorf("%w: %w", errNoTarget, err)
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
		return fmt.Errorf("%w: out of bounds", errNoTarget)
	}
	return nil
}

// lead assigns the shards whenever this member leads, until ctx ends.
func (s *Shards) lead(ctx context.Context) {
	e := NewElection(s.queue.node, s.queue.path+"/leader")
	var backoff retry.Backoff
	for ctx.Err() == nil {
		if leading, err := e.Campaign(ctx, s.queue.identifier); err == nil {
			s.assignAll(ctx, leading.Held)
			// not longer than the session lasts; else it is lost
			_ = leading.Resign(context.WithoutCancel(ctx))
		}
		_ = backoff.Wait(ctx)
	}
}

// assigner is a leader at work. It is assignAll's alone.
type assigner struct {
	*Shards
	claim *claim // of the leadership
	wake  notify.Signal
	gone  map[string]time.Time // since when this leader has missed those who may come back, by name
}

// assignAll follows the members and assigns the shards anew whenever they change, while it leads
// and ctx lives. Nobody but the leader watches the members.
func (s *Shards) assignAll(ctx context.Context, leading *Held) {
	ctx, stop := joined(ctx, leading.Context())
	defer stop()
	a := &assigner{Shards: s, claim: leading.claim, wake: notify.NewSignal(),
		gone: make(map[string]time.Time)}
	defer a.claim.tier.Unwatch(a.wake, "", tiers.ScopeAny)
	var backoff retry.Backoff
	for ctx.Err() == nil {
		next, err := a.assignOnce(ctx)
		if err != nil {
			// Members that come and go meanwhile, too, are looked at again.
			_ = backoff.Wait(ctx)
			continue
		}
		backoff.Reset()
		a.rest(ctx, next)
	}
}

// rest waits for a membership change, or until next if it is not zero. The caller checks ctx.
func (a *assigner) rest(ctx context.Context, next time.Time) {
	if next.IsZero() {
		_ = a.wake.Wait(ctx)
	} else {
		_ = a.wake.WaitFor(ctx, time.Until(next))
	}
}

// seat is a member that shards are assigned to: one that is here, or one that may come back.
type seat struct {
	target
	id      string // its znode's name; of one that has gone, a name that no znode has
	here    bool
	version int32
	created tiers.Zxid
	share   share
}

// assignOnce has all members have their share. The txn holds only while this one leads and nobody
// has changed what was read: so no shard is ever assigned twice. next is when to look again though
// nothing has changed; zero: never.
func (a *assigner) assignOnce(ctx context.Context) (next time.Time, err error) {
	seats, err := a.members(ctx)
	if err != nil {
		return next, err
	}
	var was []byte
	if a.queue.keep > 0 {
		if was, err = a.kept(ctx); err != nil {
			return next, err
		}
		seats, next = a.expect(seats, decodeKept(was))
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

// members reads the present members, and watches for changes.
func (a *assigner) members(ctx context.Context) ([]seat, error) {
	t := a.claim.tier
	view, err := t.Read(ctx, tiers.Query{
		Path: a.membersPath(), Want: tiers.WantChildren, Watch: &tiers.WatchSpec{Watcher: a.wake,
			Scope: tiers.ScopeChildren}})
	if err != nil {
		return nil, err
	}
	var seats []seat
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
			continue // no member of ours
		}
		seats = append(seats, seat{
			target: to, id: name, here: true, version: view.Stat.Version, created: view.Stat.Czxid,
			share: share{id: name, weight: to.Weight, has: to.Shards},
		})
	}
	return seats, nil
}
