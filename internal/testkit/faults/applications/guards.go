package applications

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
)

// grant is a process's exclusive right to a resource. It has a lock, or else only a fencing token.
type grant struct {
	ctx   context.Context // canceled before the next grant
	lock  data.Lock
	token int64
}

// guard is a kind of exclusive lock or leadership.
type guard struct {
	name string
	// hold waits for a grant at path, calls work with it, and gives it up.
	hold func(ctx context.Context, p Process, path string, work func(grant)) error
}

const (
	writeLock = "a write lock"
	permits   = 3
	leaseTerm = time.Minute
)

var guards = []guard{
	{"a mutex", func(ctx context.Context, p Process, path string, work func(grant)) error {
		held, err := lock.New(p, path).Acquire(ctx)
		return withLock(ctx, held, err, work)
	}},
	{writeLock, func(ctx context.Context, p Process, path string, work func(grant)) error {
		held, err := lock.NewRW(p, path).Lock(ctx)
		return withLock(ctx, held, err, work)
	}},
	{"all permits", func(ctx context.Context, p Process, path string, work func(grant)) error {
		held, err := lock.NewSemaphore(p, path, permits).Acquire(ctx, permits)
		return withLock(ctx, held, err, work)
	}},
	{"a lease", func(ctx context.Context, p Process, path string, work func(grant)) error {
		held, err := lock.NewLease(p, path, leaseTerm).Acquire(ctx, nil)
		return withLock(ctx, held, err, work)
	}},
	{"a campaign", func(ctx context.Context, p Process, path string, work func(grant)) error {
		held, err := lock.NewElection(p, path).Campaign(ctx, []byte(p.Name))
		return withLock(ctx, held, err, work)
	}},
	{"an election", func(ctx context.Context, p Process, path string, work func(grant)) error {
		return lock.NewElection(p, path).Run(ctx, []byte(p.Name),
			func(ctx context.Context, leading *lock.Leadership) error {
				work(grant{ctx: ctx, lock: leading})
				return nil
			})
	}},
	{"a shard's primary", holdPrimary},
}

// releasable is a *lock.Held, or a type that embeds one.
type releasable interface {
	data.Lock
	Release(context.Context) error
}

// withLock calls work and releases the lock, unless acquiring it has failed with err.
func withLock(ctx context.Context, held releasable, err error, work func(grant)) error {
	if err != nil {
		return err
	}
	work(grant{ctx: held.Context(), lock: held})
	return held.Release(ctx)
}

// holdPrimary joins a group with one shard, and leaves it after it has been that shard's primary.
func holdPrimary(ctx context.Context, p Process, path string, work func(grant)) error {
	served, leave := context.WithCancel(ctx)
	defer leave()
	instance, err := shard.Join(ctx, p, path, shard.Config{
		Spec: shard.Spec{Shards: 1}, Name: p.Name,
		Primary: func(ctx context.Context, _ int, token int64, ready func()) {
			ready()
			work(grant{ctx: ctx, token: token})
			leave()
			<-ctx.Done()
		},
	})
	if err != nil {
		return err
	}
	select {
	case <-served.Done():
	case <-instance.Done():
	}
	return instance.Close()
}

// errSuperseded means that a later grant has written its token.
var errSuperseded = errors.New("the fencing token is outdated")

// begin returns a transaction that fails once a later grant has called begin. A grant without a lock
// stores its token in the znode at fence for that purpose.
func (g grant) begin(p Process, fence string) (*data.Txn, error) {
	if g.lock != nil {
		return new(data.Txn).Guard(g.lock), nil
	}
	value, stat, err := data.Get(g.ctx, p, fence)
	if err != nil {
		return nil, err
	}
	highest, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("parse %s: %w", fence, err)
	}
	if highest > g.token {
		return nil, errSuperseded
	}
	stat, err = data.Put(g.ctx, p, fence, fmt.Append(nil, g.token), data.IfMzxid(stat.Mzxid))
	return new(data.Txn).Check(fence, data.IfMzxid(stat.Mzxid)), err
}
