package shard

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Instance is a server's membership in a group. Its methods are safe for concurrent use.
type Instance struct {
	node     lock.Node
	path     string
	cfg      Config
	endpoint sharding.Endpoint
	member   *sharding.Member

	running context.Context // canceled by leave
	leave   context.CancelCauseFunc
	done    chan struct{}
	err     error // set before done is closed

	mu      sync.Mutex
	serving map[int]*tenure // the primaries that admit requests; guarded by mu
}

// failedJoinTimeout is how long a failed Join waits until the instance has left its group. During
// an outage, that continues in the background, at most until the session ends.
const failedJoinTimeout = 250 * time.Millisecond

// Join adds an instance to the group at path, and creates the group if necessary. node is a
// *coord.Node or an *agent.Agent. Join returns once the instance is registered; shards arrive
// afterwards, as [Instance.ReadyErr] reports. It fails with [ErrMismatch] if the group has another
// Spec.
//
// ctx limits only the call. The instance stays in the group until [Instance.Close], and rejoins
// with its loaded shards if its session is lost. It recreates a group that has been deleted.
func Join(ctx context.Context, node lock.Node, path string, cfg Config) (*Instance, error) {
	member, err := cfg.memberConfig(path)
	if err = cmp.Or(steps.CheckPath(path), err, ctxerr.Of(ctx)); err != nil {
		return nil, fmt.Errorf("join %s: %w", path, err)
	}
	i := &Instance{node: node, path: path, cfg: cfg, endpoint: member.Self.Endpoint,
		done: make(chan struct{}), serving: make(map[int]*tenure)}
	member.Node, member.Own = node, i.own
	if cfg.Replica != nil {
		member.Replica = i.runReplica
	}
	i.member = sharding.NewMember(*member)
	i.running, i.leave = context.WithCancelCause(context.WithoutCancel(ctx))
	go func() {
		defer close(i.done)
		i.err = i.member.Run(i.running)
	}()
	if err := i.member.AwaitRegistered(ctx); err != nil {
		i.leave(ErrMoved)
		awaitAll(context.WithoutCancel(ctx), failedJoinTimeout, i.done)
		return nil, fmt.Errorf("join %s: %w", path, err)
	}
	return i, nil
}

// ReadyErr reports whether the instance has started, for use in a readiness probe. It does not
// block. It fails with strata.ErrUnavailable until the instance has received its assignments and
// Config.Replica has called ready for each of them. After a restart, the assignments include the
// copies of the previous process with the same Name. An instance that gets no shards is ready too,
// unless it has lost them because it could load none within Config.PrepareTimeout. Other instances'
// moves and unassigned shards have no effect.
//
// ReadyErr then returns nil until the instance leaves its group, even during moves, drains, failed
// health checks and outages. After that, it returns strata.ErrClosed or the error that ended the
// membership. Config.Healthy must not depend on it, because assignments wait for that check.
func (i *Instance) ReadyErr() error {
	err := i.member.ReadyErr()
	if i.running.Err() != nil {
		err = tiers.ErrClosed
	}
	if err != nil {
		return fmt.Errorf("readiness in %s: %w", i.path, err)
	}
	return nil
}

// SetWeight changes the instance's share of the shards, from 0 to 1,000,000. It returns once the
// cluster has the new weight; the moves follow. If ctx is done first, the change continues.
func (i *Instance) SetWeight(ctx context.Context, weight int) error {
	if err := i.member.SetWeight(ctx, weight); err != nil {
		return fmt.Errorf("set the weight in %s: %w", i.path, err)
	}
	return nil
}

// Close leaves the group, and returns when all callbacks have returned. Remaining shards are handed
// over without waiting for a successor to prepare, so call Drain first, unless the instance will
// restart within Config.RestartGrace. Without a quorum, Close can take up to a session timeout. It
// returns the error that had ended the membership, if any.
func (i *Instance) Close() error {
	i.leave(ErrMoved)
	<-i.done
	if i.err != nil {
		return fmt.Errorf("membership in %s: %w", i.path, i.err)
	}
	return nil
}

// Done is closed when the instance has left the group, either through Close or because of a
// permanent error, such as a closed node. Close then returns that error.
func (i *Instance) Done() <-chan struct{} { return i.done }
