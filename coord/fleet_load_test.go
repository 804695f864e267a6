package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/tiers"
)

// fleetLoad runs external clients against a fleet's cluster and records their history.
type fleetLoad struct {
	s        *testFleet
	rec      *history.Recorder
	payloads atomic.Int64
	stop     context.CancelFunc
	work     sync.WaitGroup
	// steady means that no holder may lose its lock.
	steady  bool
	turns   []atomic.Int64 // lock grants per client
	writes  atomic.Int64
	slowest atomic.Int64 // latency of the slowest acknowledged write, in nanoseconds
}

// load starts the given number of agents, which connect through the seeds.
func (s *testFleet) load(clients int, steady bool) *fleetLoad {
	l := &fleetLoad{
		s: s, rec: history.New(), steady: steady, turns: make([]atomic.Int64, clients),
	}
	ctx, stop := context.WithCancel(s.t.Context())
	l.stop = stop
	for i := range clients {
		a, err := agent.Open(s.t.Context(), agent.Config{
			Members: s.join, Network: s.net.Host(fmt.Sprintf("10.9.0.%d", i+1)),
			Patience: time.Minute, Logger: testLogger(fmt.Sprint("c", i)),
		})
		if err != nil {
			s.t.Fatal(err)
		}
		name, r := fmt.Sprint("c", i), rand.New(rand.NewPCG(7, uint64(i)))
		l.work.Go(func() {
			defer a.Close()
			var both sync.WaitGroup
			both.Go(func() { l.write(ctx, a, name, r) })
			both.Go(func() { l.lock(ctx, a, name, &l.turns[i]) })
			both.Wait()
		})
	}
	return l
}

// write records reads and conditional writes in the history until ctx is done.
func (l *fleetLoad) write(ctx context.Context, a *agent.Agent, name string, r *rand.Rand) {
	t := l.rec.Client(name, "agent", a.Tier())
	for ctx.Err() == nil {
		path := fmt.Sprint("/r", r.IntN(3))
		data := fmt.Sprintf("%s.%d", name, l.payloads.Add(1))
		op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data),
			Version: tiers.AnyVersion}
		began := time.Now()
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		switch {
		case errors.Is(err, tiers.ErrNoNode):
			op.Kind, op.ACL = tiers.OpCreate, tiers.OpenACL
		case err == nil: // an unconditional write with a lost response would have an unknown version
			op.Version = v.Stat.Version
		}
		if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{op}}); err == nil {
			l.writes.Add(1)
			l.slowest.Store(max(l.slowest.Load(), int64(time.Since(began))))
		}
		pause(ctx, time.Duration(r.Int64N(int64(200*time.Millisecond))))
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// lock repeatedly acquires and releases a lock that all clients share.
func (l *fleetLoad) lock(
	ctx context.Context, a *agent.Agent, name string, turns *atomic.Int64,
) {
	for ctx.Err() == nil {
		held, err := lock.New(a, "/locks/one").Acquire(ctx)
		if err != nil {
			if ctx.Err() == nil && l.steady {
				l.s.t.Errorf("%s: Acquire: %v", name, err)
			}
			pause(ctx, 100*time.Millisecond)
			continue
		}
		over := l.rec.Grant("one", name, held.Token())
		turns.Add(1)
		select {
		case <-time.After(300 * time.Millisecond):
		case <-held.Context().Done():
			if l.steady {
				l.s.t.Errorf("%s lost its lock with cause %v, want it held",
					name, context.Cause(held.Context()))
			}
		}
		over()
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		_ = held.Release(release) // on failure, the session's end releases it
		cancel()
	}
}

// check waits until each client has acquired the lock again, stops the load, and checks the
// history.
func (l *fleetLoad) check(t *testing.T) {
	t.Helper()
	grants := int64(0)
	for i := range l.turns {
		had := l.turns[i].Load()
		until(t, fmt.Sprintf("client %d gets the lock", i), func() bool {
			return l.turns[i].Load() > had
		})
		grants += l.turns[i].Load()
	}
	l.stop()
	l.work.Wait()
	if err := l.rec.Check(history.Options{UniqueData: true}); err != nil {
		t.Error(err)
	}
	t.Logf("%d writes, the slowest in %v; %d grants", l.writes.Load(),
		time.Duration(l.slowest.Load()).Round(time.Millisecond), grants)
}

// expectOneCluster checks that the running instances report exactly one cluster ID.
func (s *testFleet) expectOneCluster() {
	s.t.Helper()
	known := make(map[string][]int)
	for _, i := range s.running() {
		if c := s.node(i).backend.(*autoNode).instance.Status().Cluster; c != "" {
			known[c] = append(known[c], i)
		}
	}
	if len(known) != 1 {
		s.t.Errorf("instances report %d clusters, want 1: %v", len(known), known)
	}
}
