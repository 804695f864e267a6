package shard

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/tiers"
)

var errReplicaReturned = errors.New("the Replica function returned")

// callback is one call of Config.Replica or Config.Primary. Its context carries it.
type callback struct {
	instance *Instance
	shard    int
	ctx      context.Context
	cancel   context.CancelCauseFunc
	err      atomic.Pointer[error]
}

type callbackKey struct{}

// newCallback returns the context for a callback. The caller must call its cancel function.
func (i *Instance) newCallback(ctx context.Context, shard int) (context.Context, *callback) {
	c := &callback{instance: i, shard: shard}
	c.ctx, c.cancel = leasectx.WithCancel(context.WithValue(ctx, callbackKey{}, c))
	return c.ctx, c
}

func (c *callback) fail(err error) {
	c.err.CompareAndSwap(nil, &err)
	c.cancel(sharding.Lost(err))
}

// failure returns the first error that was passed to fail, or nil.
func (c *callback) failure() error {
	if err := c.err.Load(); err != nil {
		return *err
	}
	return nil
}

// runReplica calls Config.Replica, and returns the reason if it ended early.
func (i *Instance) runReplica(
	ctx context.Context, shard int, ready func(), cancel context.CancelCauseFunc,
) error {
	ctx, call := i.newCallback(ctx, shard)
	// After Fail, the copy must no longer count as ready, even if the callback is slow to return.
	call.cancel = cancel
	i.cfg.Replica(ctx, shard, ready)
	if ctx.Err() == nil {
		call.fail(errReplicaReturned)
	}
	return call.failure()
}

// Fail reports why a Replica or Primary callback cannot continue. ctx is the callback's context, or
// one derived from it. Fail cancels the callback's context with [ErrLost], and the callback must
// return. It is then called again, until Config.PrepareTimeout moves the role to another instance.
//
// [Inspect] and "strata shards" show the first 256 bytes of the error to everyone who can read the
// group. Fail does nothing if err is nil, the callback has been canceled already, or ctx does not
// belong to a callback.
func Fail(ctx context.Context, err error) {
	if c, ok := ctx.Value(callbackKey{}).(*callback); ok && err != nil && c.ctx.Err() == nil {
		c.fail(err)
	}
}

// Peers describes the other copies of a shard, and its primaries.
//
// Instances that replicate a shard can use the tokens to detect stale copies. Label each copy with
// the token of the primary that last updated it. If Replica loads the data from another instance,
// load the label too. The shard is new, and has no data to load, only if Token and LastToken are
// both 0.
//
// A new primary first sends its token to all other copies, which must then reject older tokens. It
// chooses the newest copy, including its own, by comparing labels and then the application's own
// write counter. If that copy's label is below LastToken, writes may be missing, so call [Fail] and
// return. Otherwise, replicate that copy to the others with the new label, and call ready.
//
// Labels do not show that a copy has missed only some of a primary's writes. A primary that skips
// an unreachable copy must therefore record that in a znode, and later primaries must not choose
// that copy until it has been refilled. Restoring a backup of the cluster resets LastPrimary and
// LastToken to their values in the backup.
type Peers struct {
	// Primary holds the shard's lock with the fencing token Token, which is 0 if there is no
	// primary. It may be the calling instance, and may not have called ready yet.
	Primary Endpoint
	Token   int64
	// LastPrimary and LastToken identify the latest primary that has called ready, even if it has
	// since stopped. LastToken is 0 if the shard has never been served. A copy has missed a primary
	// if LastToken is greater than the token of the last primary that it followed.
	LastPrimary Endpoint
	LastToken   int64
	// Loaded and Loading list the other instances whose Replica callback has and has not called
	// ready, in either role. An instance is listed from before that callback starts, but only while
	// it has a session.
	Loaded, Loading []Endpoint
}

// ReadPeers returns the peers of the shard for which a Replica or Primary callback runs. ctx is the
// callback's context, or one derived from it. The read is linearizable, so without a quorum
// ReadPeers blocks until ctx is done.
func ReadPeers(ctx context.Context) (Peers, error) {
	c, ok := ctx.Value(callbackKey{}).(*callback)
	if !ok {
		return Peers{}, fmt.Errorf(
			"read shard peers: %w: want the context of a Replica or Primary callback",
			tiers.ErrBadArguments)
	}
	stored, err := c.instance.member.ReadPeers(ctx, c.shard)
	if err != nil {
		return Peers{}, fmt.Errorf("read the peers of shard %d of %s: %w", c.shard,
			c.instance.path, err)
	}
	return Peers{
		Primary: endpointOf(stored.Primary), Token: stored.Token,
		LastPrimary: endpointOf(stored.Last.Endpoint), LastToken: stored.Last.Token,
		Loaded: endpointsOf(stored.Loaded), Loading: endpointsOf(stored.Loading),
	}, nil
}
