package native

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// Run runs one workload and writes its result. spec.Kind selects the workload:
//
//	write      spec.Sessions callers set values, one request at a time each
//	read       the same callers perform linearizable reads
//	local      one caller reads the readonly tier; the values "ns" and "allocs" are per read
//	lock       spec.Sessions callers acquire and release spec.Locks mutexes of coord/lock
//	new-locks  the same callers acquire and release a mutex with a new name each time
//	watch      spec.Sessions watchers of one znode receive spec.Rounds changes
func (m *Members) Run(ctx context.Context, spec load.Spec, out *load.Out) error {
	switch spec.Kind {
	case "write", "read":
		return m.calls(ctx, spec, out)
	case "local":
		return m.local(ctx, spec, out)
	case "lock":
		return m.locks(ctx, spec, out)
	case "new-locks":
		return m.newLocks(ctx, spec, out)
	case "watch":
		return m.watch(ctx, spec, out)
	}
	return fmt.Errorf("unknown workload %q", spec.Kind)
}

func (m *Members) calls(ctx context.Context, spec load.Spec, out *load.Out) error {
	if err := m.fill(ctx, Root, spec.Keys, spec.Size); err != nil {
		return err
	}
	paths, data := make([]string, spec.Keys), make([]byte, spec.Size)
	for i := range paths {
		paths[i] = key(Root, i)
	}
	return load.RunCallers(spec, out, func(caller int, rng *rand.Rand) (time.Duration, error) {
		path, tree := paths[rng.IntN(len(paths))], m.tier(caller)
		began := time.Now()
		var err error
		if spec.Kind == "read" {
			_, err = tree.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		} else {
			_, err = tiers.Do(ctx, tree, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData,
				Path: path, Data: data, Version: tiers.AnyVersion}}})
		}
		return time.Since(began), err
	})
}

func (m *Members) local(ctx context.Context, spec load.Spec, out *load.Out) error {
	if err := m.fill(ctx, Local, spec.Keys, spec.Size); err != nil {
		return err
	}
	paths := make([]string, spec.Keys)
	for i := range paths {
		paths[i] = key(Local, i)
	}
	rng, tree := rand.New(rand.NewPCG(1, 8)), m.nodes[0].Tier()
	rng.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
	// Wait until all members have applied the writes, so that their CPU use is not measured.
	for _, n := range m.nodes {
		if err := tiers.Sync(ctx, n.Tier(), Local); err != nil {
			return err
		}
	}
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := out.Mark(load.MarkBegin); err != nil {
		return err
	}
	began, n := time.Now(), 0
	for ; time.Since(began) < spec.Duration; n += 1000 {
		for i := range 1000 {
			if _, err := tree.Read(ctx, tiers.Query{Path: paths[(n+i)%len(paths)],
				Want: tiers.WantData}); err != nil {
				return err
			}
		}
	}
	took := time.Since(began)
	runtime.ReadMemStats(&after)
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	return out.Result(load.Result{Count: int64(n), Seconds: took.Seconds(), Values: map[string]float64{
		"ns": float64(took) / float64(n), "allocs": float64(after.Mallocs-before.Mallocs) / float64(n),
	}}, nil)
}

func (m *Members) locks(ctx context.Context, spec load.Spec, out *load.Out) error {
	holders, mutexes := make([]atomic.Int32, spec.Locks), make([]*lock.Mutex, spec.Sessions)
	for i := range mutexes {
		mutexes[i] = lock.New(m.lockNode(i), fmt.Sprintf("/locks/bench/%d", i%spec.Locks))
	}
	return load.RunCallers(spec, out, func(i int, _ *rand.Rand) (time.Duration, error) {
		began := time.Now()
		held, err := mutexes[i].Acquire(ctx)
		if err != nil {
			return 0, err
		}
		took := time.Since(began)
		if holders[i%spec.Locks].Add(1) != 1 {
			return 0, errors.New("mutual exclusion violated: two callers hold the lock")
		}
		holders[i%spec.Locks].Add(-1)
		return took, held.Release(ctx)
	})
}

func (m *Members) newLocks(ctx context.Context, spec load.Spec, out *load.Out) error {
	var jobs atomic.Int64
	jobs.Store(time.Now().UnixMicro()) // skips the names that earlier bursts have used
	return load.RunCallers(spec, out, func(i int, _ *rand.Rand) (time.Duration, error) {
		began := time.Now()
		path := fmt.Sprintf("/locks/jobs/%d", jobs.Add(1))
		held, err := lock.New(m.lockNode(i), path).Acquire(ctx)
		if err != nil {
			return 0, err
		}
		took := time.Since(began)
		return took, held.Release(ctx)
	})
}
