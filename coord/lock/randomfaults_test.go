package lock_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

var (
	firstSeed = flag.Uint64("locks.seed", 1, "first seed of the random fault tests")
	seedCount = flag.Uint64("locks.seeds", 1, "minimum number of seeds of the random fault tests")
)

// lossy is a tier that randomly rejects requests and drops requests or responses.
type lossy struct {
	tiers.Tier
	mu  sync.Mutex
	rng *rand.Rand // guarded by mu
}

func (l *lossy) percentile() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.IntN(100)
}

var errLost = errors.New("the response was lost")

func (l *lossy) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	switch n := l.percentile(); {
	case n < 10:
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	case n < 20:
		_, _ = l.Tier.Submit(ctx, txn).Wait(ctx)
		return tiers.Completed(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errLost})
	case n < 30:
		return tiers.Completed(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errLost})
	}
	return l.Tier.Submit(ctx, txn)
}

func (l *lossy) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if l.percentile() < 15 {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return l.Tier.Read(ctx, q)
}

// faultRun is a randomized test of a lock recipe. Contenders on several members acquire, time out,
// hold and release, while responses are lost and members are partitioned for longer than their
// session timeout. A history records all grants and checks them for mutual exclusion.
type faultRun struct {
	cluster *cluster // nil if the test uses real members
	// timeout and hold limit how long a contender waits for the lock and holds it.
	timeout, hold time.Duration
	rec           *history.Recorder
	mu            sync.Mutex
	open          map[*lock.Held]func() // ends each active grant in the history; guarded by mu
	grants        int                   // guarded by mu
	lost          int                   // guarded by mu
	after         func()                // if not nil, makes additional checks after the run
}

func newFaultRun(c *cluster) *faultRun {
	return &faultRun{cluster: c, timeout: 20 * time.Second, hold: 3 * time.Second, rec: history.New(),
		open: make(map[*lock.Held]func())}
}

// acquireFunc acquires a lock once. record adds the grant to the history, and returns a function
// that ends it.
type acquireFunc func(ctx context.Context, m lock.Node, rng *rand.Rand) (
	held *lock.Held, record func(client string) (finish func()), err error)

// runWithFaults performs one faultRun per seed, each with a new recipe. Every run must produce at
// least minGrants grants, and leave no children at the paths in empty.
func runWithFaults(t *testing.T, seeds, minGrants int, newRecipe func(*faultRun) acquireFunc, empty ...string) {
	var lost atomic.Int64
	t.Cleanup(func() {
		if lost.Load() == 0 {
			t.Error("no holder lost its lock, want the faults to cause at least one loss")
		}
	})
	for seed := *firstSeed; seed < *firstSeed+max(*seedCount, uint64(seeds)); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				s := newFaultRun(c)
				s.run(t, seed, newRecipe(s))
				lost.Add(int64(s.lost))
				if s.grants < minGrants {
					t.Errorf("%d grants, want at least %d", s.grants, minGrants)
				}
				if s.after != nil {
					s.after()
				}
				for _, p := range empty {
					expectNoChildren(t, c, p)
				}
				if err := s.rec.Check(history.Options{}); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func (s *faultRun) run(t *testing.T, seed uint64, claim acquireFunc) {
	var wg sync.WaitGroup
	finish := make(chan struct{})
	var partitioners sync.WaitGroup
	for i := range uint64(4) {
		m := s.cluster.partitionableMember()
		m.Backend = &lossy{Tier: m.Backend, rng: rand.New(rand.NewPCG(seed, i))}
		defer m.Leave()
		for j := range uint64(3) {
			rng := rand.New(rand.NewPCG(seed, 100+10*i+j))
			wg.Go(func() { s.contend(t, 10, m, fmt.Sprintf("m%d/%d", i, j), rng, claim) })
		}
		rng := rand.New(rand.NewPCG(seed, 200+i))
		partitioners.Go(func() {
			defer m.renewals.setPartitioned(false)
			for partitioned := false; ; partitioned = !partitioned {
				m.renewals.setPartitioned(partitioned)
				select {
				case <-time.After(time.Duration(rng.IntN(15_000)) * time.Millisecond):
				case <-finish:
					return
				}
			}
		})
	}
	wg.Wait()
	close(finish)
	partitioners.Wait()
	<-time.After(time.Minute) // lets the background cleanup delete abandoned znodes
}

func (s *faultRun) contend(
	t *testing.T, times int, m lock.Node, name string, rng *rand.Rand, claim acquireFunc,
) {
	for range times {
		ctx, cancel := context.WithTimeout(t.Context(),
			time.Duration(rng.Int64N(int64(s.timeout))))
		held, record, err := claim(ctx, m, rng)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			continue
		} else if err != nil {
			t.Errorf("%s: acquire = %v, want nil or a timeout", name, err)
			return
		}
		s.granted(held, func() func() { return record(name) })
		select {
		case <-time.After(time.Duration(rng.Int64N(int64(s.hold)))):
		case <-held.Context().Done():
		}
		s.finish(held)
		if err := held.Release(t.Context()); err != nil && !errors.Is(err, lock.ErrLost) &&
			!errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("%s: Release = %v, want nil or a loss", name, err)
		}
	}
}

// granted records a grant. It first ends the grants whose contexts are canceled, because their
// holders may not have been scheduled since.
func (s *faultRun) granted(held *lock.Held, record func() func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for h, finish := range s.open {
		if h.Context().Err() != nil {
			finish()
			delete(s.open, h)
		}
	}
	s.open[held] = record()
	s.grants++
}

func (s *faultRun) finish(held *lock.Held) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if finish := s.open[held]; finish != nil {
		finish()
		delete(s.open, held)
	}
	if held.State().Phase == lock.Lost {
		s.lost++
	}
}

// expectNoChildren fails the test if path has children.
func expectNoChildren(t *testing.T, tier tiers.Tier, path string) {
	t.Helper()
	view, err := tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) || len(view.Children) > 0 {
		t.Errorf("children of %s = %q, %v, want none", path, view.Children, err)
	}
}

func mutexAcquirer(s *faultRun, path string) acquireFunc {
	return func(ctx context.Context, m lock.Node, _ *rand.Rand) (*lock.Held, func(string) func(), error) {
		held, err := lock.New(m, path).Acquire(ctx)
		return held, func(client string) func() {
			return s.rec.Grant(path, client,
				held.Token())
		}, err
	}
}

func rwAcquirer(s *faultRun, path string, opts ...lock.Option) acquireFunc {
	return func(ctx context.Context, m lock.Node, rng *rand.Rand) (*lock.Held, func(string) func(), error) {
		rw := lock.NewRW(m, path, opts...)
		if rng.IntN(3) > 0 {
			held, err := rw.RLock(ctx)
			return held, func(client string) func() {
				return s.rec.GrantShared(path, client,
					held.Token())
			}, err
		}
		held, err := rw.Lock(ctx)
		return held, func(client string) func() {
			return s.rec.Grant(path, client,
				held.Token())
		}, err
	}
}

func semaphoreAcquirer(s *faultRun, path string, opts ...lock.Option) acquireFunc {
	const capacity = 5
	return func(ctx context.Context, m lock.Node, rng *rand.Rand) (*lock.Held, func(string) func(), error) {
		weight := 1 + rng.IntN(capacity)
		held, err := lock.NewSemaphore(m, path, capacity, opts...).Acquire(ctx, weight)
		return held, func(client string) func() {
			return s.rec.GrantPart(path, client, held.Token(),
				weight, capacity)
		}, err
	}
}

func leaseAcquirer(s *faultRun, path string) acquireFunc {
	return func(ctx context.Context, m lock.Node, _ *rand.Rand) (*lock.Held, func(string) func(), error) {
		leased, err := lock.NewLease(m, path, 2*time.Second).Acquire(ctx, []byte("data"))
		if errors.Is(err, lock.ErrLost) { // the first term expired before it was stored
			err = context.DeadlineExceeded
		}
		if err != nil {
			return nil, nil, err
		}
		return leased.Held, func(client string) func() {
			return s.rec.Grant(path, client,
				leased.Token())
		}, nil
	}
}

func TestMutexStaysExclusiveUnderRandomFaults(t *testing.T) {
	longtest.Search(t)
	runWithFaults(t, 8, 30, func(s *faultRun) acquireFunc { return mutexAcquirer(s, path) }, path)
}

func TestLeaseStaysExclusiveUnderRandomFaults(t *testing.T) {
	longtest.Search(t)
	runWithFaults(t, 8, 30, func(s *faultRun) acquireFunc { return leaseAcquirer(s, path) }, path)
}

func TestRWMutexKeepsWritersExclusiveUnderRandomFaults(t *testing.T) {
	longtest.Search(t)
	for name, opts := range map[string][]lock.Option{"kazoo": nil,
		"curator": {lock.CuratorNames()}} {
		t.Run(name, func(t *testing.T) {
			runWithFaults(t, 5, 40, func(s *faultRun) acquireFunc { return rwAcquirer(s, path, opts...) }, path)
		})
	}
}

func TestSemaphoreRespectsCapacityUnderRandomFaults(t *testing.T) {
	longtest.Search(t)
	empty := map[string][]string{"kazoo": {path, path + "-__lock__"}, "curator": {path + "/locks",
		path + "/leases"}}
	for name, opts := range map[string][]lock.Option{"kazoo": nil,
		"curator": {lock.CuratorNames()}} {
		t.Run(name, func(t *testing.T) {
			runWithFaults(t, 5, 40, func(s *faultRun) acquireFunc { return semaphoreAcquirer(s, path, opts...) },
				empty[name]...)
		})
	}
}

func TestCanceledAcquireDeletesZnodeAfterLostResponse(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &heldResponseTier{response: new(tiers.Pending)}
		m := c.member(func(inner tiers.Tier) tiers.Tier { tier.Tier = inner; return tier })
		defer m.Leave()
		other := c.member(nil)
		defer other.Leave()
		release(t, acquire(t, other)) // creates the lock's parent znode
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w := wait(ctx, m)
		<-w.done
		c.expectContenders(1) // the create was applied, but its response is pending
		tier.response.Complete(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errLost})
		c.expectContenders(0)
	})
}

// heldResponseTier applies the create of a contender, but responds only when the test completes
// response.
type heldResponseTier struct {
	tiers.Tier
	response *tiers.Pending
}

func (m *heldResponseTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p := m.Tier.Submit(ctx, txn)
	if txn.Ops[0].Mode == tiers.EphemeralSequential {
		return m.response
	}
	return p
}
