package discovery

import (
	"context"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// A registration's predecessor is an earlier registration with the same ID and address, usually
// that of a registrar before its restart. Both describe the same application, so the new health
// check applies to the predecessor's znode too.

// readPredecessor returns the instance in the registration's znode and its metadata. The instance
// is nil if the znode is not a predecessor's.
func (r *Registration) readPredecessor(
	ctx context.Context, addr string,
) (*Instance, tiers.Stat, error) {
	_, id := tiers.SplitPath(r.path)
	i, v, err := fetchInstance(ctx, r.tier, r.path, id)
	if err != nil || v.Stat.EphemeralOwner == 0 || addr == "" || i.Addr != addr {
		return nil, v.Stat, err
	}
	return i, v.Stat, nil
}

// inheritHealth starts a check with Mark as healthy if the predecessor is ready. Such a
// registration takes the znode over immediately, and would otherwise publish the state Starting
// while it counts its first probes. Only Register may call it.
func (r *Registration) inheritHealth(ctx context.Context) {
	// After a failure, the instance starts as a new one.
	_ = retry.Do(ctx, retry.Transient, func() error {
		old, _, err := r.readPredecessor(ctx, r.is.Addr)
		r.verdict.healthy = old != nil && old.State.TakesCalls()
		return err
	})
}

// removePredecessor removes the predecessor if the check has failed before the first registration.
// Otherwise an application that died while its registrar was down would stay ready, and then remain
// as a last resort. It does so only once, because a predecessor that still runs registers again.
// It returns an error if it must be retried.
func (r *Registration) removePredecessor(ctx context.Context) error {
	r.mu.Lock()
	addr, failing := r.is.Addr, r.failing
	r.mu.Unlock()
	if !failing || r.entered || r.removedPredecessor {
		return nil
	}

	old, at, err := r.readPredecessor(ctx, addr)
	if old != nil {
		err = r.deletePredecessor(ctx, &at)
	}
	if retry.Recoverable(err) {
		return err
	}
	r.removedPredecessor = true // after another error, there is no znode that it may remove
	return nil
}

// deletePredecessor deletes the znode that at describes. It uses the session, so that the deletion
// cannot be applied after the first registration.
func (r *Registration) deletePredecessor(ctx context.Context, at *tiers.Stat) error {
	s, err := r.node.Session(ctx)
	if err == nil {
		_, err = r.do(ctx, s, at, r.deleteOp())
	}
	return err
}
