package discovery

import (
	"context"
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// A registration's predecessor is an earlier registration with the same ID: usually that of a
// registrar before its restart, or the registration's own in a lost session.

// hasReadyPredecessor reports whether the instance's znode holds a ready instance. Only Register may
// call it.
func (r *Registration) hasReadyPredecessor(ctx context.Context) bool {
	var old *Instance
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		old, _, err = fetchInstance(ctx, r.tier, r.path, r.is.ID)
		return err
	})
	return err == nil && old.State.TakesCalls()
}

// removePredecessor removes a predecessor with the same address, if the check fails while no live
// session of the registration has owned the znode. Otherwise an application that died while its
// registrar was down or partitioned would stay ready, and then remain as a last resort. It returns
// an error if it must be retried.
//
// It does so only once, because a [Registration] that still runs recreates its znode. A ZooKeeper
// client that does not watch its znode stays unregistered.
//
// A missed TTL does not count, because the client may have moved to another server.
func (r *Registration) removePredecessor(ctx context.Context) error {
	r.mu.Lock()
	id, addr, failing := r.is.ID, r.is.Addr, r.failure != nil
	r.mu.Unlock()
	if !failing || addr == "" || r.hasTTL || r.session != nil || r.removedPredecessor {
		return nil
	}

	old, v, err := fetchInstance(ctx, r.tier, r.path, id)
	owner := v.Stat.EphemeralOwner
	if err == nil && owner != 0 && old.Addr == addr && (!r.entered || r.sessions[owner]) {
		err = r.deletePredecessor(ctx, &v.Stat)
	}
	if errors.Is(err, tiers.ErrNoNode) || err == nil && owner == 0 { // it may be a removal marker
		err = r.removeLostPredecessor(ctx, id, addr)
	}
	if retry.Recoverable(err) {
		return err
	}
	r.removedPredecessor = true // after another error, there is nothing that it may remove
	return nil
}

// deletePredecessor deletes the znode that at describes. It uses the session, so that the deletion
// cannot be applied after the next registration.
func (r *Registration) deletePredecessor(ctx context.Context, at *tiers.Stat) error {
	s, err := r.node.Session(ctx)
	if err == nil {
		_, err = r.do(ctx, s, at, r.deleteOp())
	}
	return err
}

// removeLostPredecessor is like [Remove], but only for a lost instance that was ready at addr.
func (r *Registration) removeLostPredecessor(ctx context.Context, id, addr string) error {
	dir := tiers.ParentPath(r.path)
	v, err := r.tier.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantLosses})
	if err != nil {
		return err
	}
	dead := slices.ContainsFunc(v.Losses, func(l tiers.Loss) bool {
		if l.Name != id {
			return false
		}
		old, ok := decode(id, l.Data)
		return ok && old.Addr == addr && old.State.TakesCalls()
	})
	return removeInstance(ctx, r.tier, dir, id, dead)
}
