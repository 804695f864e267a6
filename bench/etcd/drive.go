package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func drive(ctx context.Context, spec Spec, out *output, input io.Reader) error {
	switch spec.Kind {
	case "closed":
		return closed(ctx, spec, out)
	case "probe":
		return probe(ctx, spec, out)
	case "locks":
		return locks(ctx, spec, out)
	case "new-locks":
		return newLocks(ctx, spec, out)
	case "watch":
		return watch(ctx, spec, out)
	case "failover":
		return failover(ctx, spec, out, input)
	}
	return fmt.Errorf("unknown workload %q", spec.Kind)
}

// connect opens n clients with one connection each, and assigns them to the servers round-robin.
func connect(ctx context.Context, spec Spec, n int) ([]*clientv3.Client, error) {
	secure, err := clientTLS(spec.CA)
	if err != nil {
		return nil, err
	}
	all := make([]*clientv3.Client, n)
	for i := range all {
		c, err := clientv3.New(clientv3.Config{
			Context: ctx, Endpoints: []string{spec.Servers[i%len(spec.Servers)]},
			DialTimeout: 5 * time.Second, Logger: zap.NewNop(), TLS: secure,
		})
		if err != nil {
			return nil, err
		}
		all[i] = c
	}
	return all, nil
}

func key(i int) string { return fmt.Sprintf("/bench/keys/%d", i) }

func value(size int) string { return strings.Repeat("x", size) }

// each runs f(0) to f(n-1) concurrently and returns the first error.
func each(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// runCallers invokes call in a loop from each of the callers until the measurement ends, then
// writes the result.
func runCallers(spec Spec, out *output, callers int,
	call func(caller int, rng *rand.Rand) (time.Duration, error)) error {
	from := time.Now().Add(spec.Warmup)
	until := from.Add(spec.Duration)
	marks := make(chan error, 1)
	go func() {
		time.Sleep(time.Until(from))
		err := out.mark("begin")
		time.Sleep(time.Until(until))
		marks <- errors.Join(err, out.mark("end"))
	}()
	var mu sync.Mutex
	all := newLatency()
	err := each(callers, func(i int) error {
		rng, seen := rand.New(rand.NewPCG(uint64(i), 9)), newLatency()
		defer func() {
			mu.Lock()
			defer mu.Unlock()
			all.Merge(seen)
		}()
		for {
			took, err := call(i, rng)
			if err != nil {
				return err
			}
			now := time.Now()
			if !now.Before(from) && !now.After(until) {
				add(seen, took)
			}
			if now.After(until) {
				return nil
			}
		}
	})
	if err := errors.Join(<-marks, err); err != nil {
		return err
	}
	return out.result(Result{Count: all.TotalCount(), Seconds: until.Sub(from).Seconds()}, all)
}

// closed runs a closed loop of spec.Sessions clients with spec.Depth callers each. The operation is
// a put, a linearizable get or a serializable (local) get.
func closed(ctx context.Context, spec Spec, out *output) error {
	clients, err := connect(ctx, spec, spec.Sessions)
	if err != nil {
		return err
	}
	if err := fill(ctx, clients[0], spec); err != nil {
		return err
	}
	text := value(spec.Size)
	return runCallers(spec, out, spec.Sessions*spec.Depth,
		func(i int, rng *rand.Rand) (time.Duration, error) {
			c, k := clients[i%len(clients)], key(rng.IntN(spec.Keys))
			began := time.Now()
			var err error
			switch spec.Op {
			case "set":
				_, err = c.Put(ctx, k, text)
			case "get":
				_, err = c.Get(ctx, k)
			case "local":
				_, err = c.Get(ctx, k, clientv3.WithSerializable())
			default:
				err = fmt.Errorf("unknown operation %q", spec.Op)
			}
			return time.Since(began), err
		})
}

// batch is the number of keys per transaction in fill. etcd allows at most 128.
const batch = 100

// fill creates spec.Keys keys, unless the last key already exists.
func fill(ctx context.Context, c *clientv3.Client, spec Spec) error {
	r, err := c.Get(ctx, key(spec.Keys-1))
	if err != nil || len(r.Kvs) > 0 {
		return err
	}
	text := value(spec.Size)
	var next atomic.Int64
	return each(32, func(int) error {
		for {
			from := int(next.Add(batch)) - batch
			if from >= spec.Keys {
				return nil
			}
			var puts []clientv3.Op
			for i := from; i < min(from+batch, spec.Keys); i++ {
				puts = append(puts, clientv3.OpPut(key(i), text))
			}
			if _, err := c.Txn(ctx).Then(puts...).Commit(); err != nil {
				return err
			}
		}
	})
}

// locks makes spec.Sessions clients, each with its own session, acquire and release spec.Locks
// mutexes of etcd's concurrency package.
func locks(ctx context.Context, spec Spec, out *output) error {
	clients, err := connect(ctx, spec, spec.Sessions)
	if err != nil {
		return err
	}
	mutexes, holders := make([]*concurrency.Mutex, spec.Sessions), make([]atomic.Int32, spec.Locks)
	for i := range mutexes {
		s, err := concurrency.NewSession(clients[i])
		if err != nil {
			return err
		}
		defer s.Close()
		mutexes[i] = concurrency.NewMutex(s, fmt.Sprintf("/bench/locks/%d", i%spec.Locks))
	}
	return runCallers(spec, out, spec.Sessions, func(i int, _ *rand.Rand) (time.Duration, error) {
		began := time.Now()
		if err := mutexes[i].Lock(ctx); err != nil {
			return 0, err
		}
		took := time.Since(began)
		if holders[i%spec.Locks].Add(1) != 1 {
			return 0, errors.New("mutual exclusion violated: two clients hold the lock")
		}
		holders[i%spec.Locks].Add(-1)
		return took, mutexes[i].Unlock(ctx)
	})
}

// newLocks gives each of spec.Sessions clients one session and spec.Depth callers, which repeatedly
// acquire and release a mutex with a new name.
func newLocks(ctx context.Context, spec Spec, out *output) error {
	clients, err := connect(ctx, spec, spec.Sessions)
	if err != nil {
		return err
	}
	sessions := make([]*concurrency.Session, len(clients))
	for i, c := range clients {
		if sessions[i], err = concurrency.NewSession(c); err != nil {
			return err
		}
		defer sessions[i].Close()
	}
	var jobs atomic.Int64
	return runCallers(spec, out, spec.Sessions*spec.Depth,
		func(i int, _ *rand.Rand) (time.Duration, error) {
			began := time.Now()
			name := fmt.Sprintf("/bench/jobs/%d", jobs.Add(1))
			mutex := concurrency.NewMutex(sessions[i%len(sessions)], name)
			if err := mutex.Lock(ctx); err != nil {
				return 0, err
			}
			took := time.Since(began)
			return took, mutex.Unlock(ctx)
		})
}
