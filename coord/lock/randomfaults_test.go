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
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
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
	// These delay the caller before and after each request. A write also waits for commit.
	outbound, inbound, commit time.Duration
}

// newLossy returns the tier of member i in a search, which is as far from the tree as the seed's
// faults.Timing specifies.
func newLossy(inner tiers.Tier, seed, i uint64) *lossy {
	timing, host := faults.NewTiming(seed), fmt.Sprint("m", i)
	l := &lossy{Tier: inner, rng: rand.New(rand.NewPCG(seed, i)), commit: timing.Fsync("tree")}
	l.outbound, _ = timing.Link(host, "tree")
	l.inbound, _ = timing.Link("tree", host)
	return l
}

func (l *lossy) percentile() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.IntN(100)
}

var errLost = errors.New("the response was lost")

func (l *lossy) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	time.Sleep(l.outbound + l.commit)
	defer time.Sleep(l.inbound)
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
	time.Sleep(l.outbound)
	defer time.Sleep(l.inbound)
	if l.percentile() < 15 {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return l.Tier.Read(ctx, q)
}

// eachSeed runs test in a subtest for each seed that the flags select, and for at least minSeeds.
// A replay runs only one seed per process.
func eachSeed(t *testing.T, minSeeds uint64, test func(t *testing.T, seed uint64)) {
	if longtest.Replaying() {
		minSeeds = 1
	}
	for seed := *firstSeed; seed < *firstSeed+max(*seedCount, minSeeds); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// faultRun is a randomized test of a lock recipe. Contenders on several members acquire, time out,
// hold and release, while responses are lost and members are partitioned for longer than their
// session timeout. A ledger records all grants and checks them for mutual exclusion.
type faultRun struct {
	cluster *cluster // nil if the test uses real members
	// timeout and hold limit how long a contender waits for the lock and holds it.
	timeout, hold time.Duration
	ledger        *lockholders.Ledger
	grants, lost  atomic.Int64
	after         func() // if not nil, makes additional checks after the run
}

func newFaultRun(c *cluster) *faultRun {
	return &faultRun{
		cluster: c, timeout: 20 * time.Second, hold: 3 * time.Second, ledger: lockholders.NewLedger(),
	}
}

// recipeSearch performs one faultRun per seed.
type recipeSearch struct {
	recipe    lockholders.Recipe
	minSeeds  uint64
	minGrants int64           // in each run
	queues    []string        // the paths that must have no children after a run
	prepare   func(*faultRun) // if not nil, it is called before each run
}

func (x recipeSearch) run(t *testing.T, checked *longtest.Coverage) {
	var lost atomic.Int64
	t.Cleanup(func() {
		if lost.Load() == 0 && !longtest.Replaying() { // .ci/replay sums the losses of all seeds
			longtest.Livenessf(t, "no holder lost its lock, want the faults to cause at least one loss")
		}
	})
	eachSeed(t, x.minSeeds, func(t *testing.T, seed uint64) {
		withCluster(t, func(t *testing.T, c *cluster) {
			s := newFaultRun(c)
			if x.prepare != nil {
				x.prepare(s)
			}
			s.run(t, seed, x.recipe)
			lost.Add(s.lost.Load())
			if s.after != nil {
				s.after()
			}
			expectCleanup(t, c, x.queues...)
			s.check(t, checked, x.minGrants)
		})
	})
}

// check verifies the grants of a finished run.
func (s *faultRun) check(t *testing.T, checked *longtest.Coverage, minGrants int64) {
	t.Helper()
	if err := s.ledger.Check(); err != nil {
		t.Error(err)
	}
	if grants := s.grants.Load(); grants < minGrants {
		longtest.Livenessf(t, "%d grants, want at least %d", grants, minGrants)
	}
	checked.Add("grants", int(s.grants.Load()))
	checked.Add("lost locks", int(s.lost.Load()))
}

func (s *faultRun) run(t *testing.T, seed uint64, recipe lockholders.Recipe) {
	var wg sync.WaitGroup
	finish := make(chan struct{})
	var partitioners sync.WaitGroup
	for i := range uint64(4) {
		m := s.cluster.partitionableMember()
		m.Backend = newLossy(m.Backend, seed, i)
		defer m.Leave()
		for j := range uint64(3) {
			rng := rand.New(rand.NewPCG(seed, 100+10*i+j))
			wg.Go(func() { s.contend(t, 10, m, fmt.Sprintf("m%d/%d", i, j), rng, recipe) })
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
	t *testing.T, times int, m lock.Node, name string, rng *rand.Rand, recipe lockholders.Recipe,
) {
	c := lockholders.Contender{
		Name: name, Node: m, Ledger: s.ledger, Rand: rng, MaxWait: s.timeout, MaxHold: s.hold,
	}
	for range times {
		outcome, err := c.Contend(t.Context(), recipe)
		if err != nil {
			t.Errorf("%v, want success, a timeout or a loss", err)
			return
		}
		if outcome != lockholders.NotGranted {
			s.grants.Add(1)
		}
		if outcome == lockholders.Lost {
			s.lost.Add(1)
		}
	}
}

// expectCleanup reports a liveness failure if any of the paths still has children.
func expectCleanup(t *testing.T, tier tiers.Tier, paths ...string) {
	t.Helper()
	for _, path := range paths {
		view, err := tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
		if err != nil && !errors.Is(err, tiers.ErrNoNode) || len(view.Children) > 0 {
			longtest.Livenessf(t, "children of %s = %q, %v, want none", path, view.Children, err)
		}
	}
}

func leaseRecipe(path string) lockholders.Recipe {
	return func(ctx context.Context, a lockholders.Attempt) (*lock.Held, lockholders.Grant, error) {
		grant := lockholders.Grant{Lock: path}
		leased, err := lock.NewLease(a.Node, path, 2*time.Second).Acquire(ctx, []byte("data"))
		if errors.Is(err, lock.ErrLost) { // the first term expired before it was stored
			err = context.DeadlineExceeded
		}
		if err != nil {
			return nil, grant, err
		}
		return leased.Held, grant, nil
	}
}

func TestMutexStaysExclusiveUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks")
	recipeSearch{
		recipe: lockholders.Mutex(path), minSeeds: 8, minGrants: 30, queues: []string{path},
	}.run(t, checked)
}

func TestLeaseStaysExclusiveUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks")
	recipeSearch{
		recipe: leaseRecipe(path), minSeeds: 8, minGrants: 30, queues: []string{path},
	}.run(t, checked)
}

func TestRWMutexKeepsWritersExclusiveUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks")
	for name, opts := range map[string][]lock.Option{"kazoo": nil, "curator": {lock.CuratorNames()}} {
		t.Run(name, func(t *testing.T) {
			recipeSearch{
				recipe: lockholders.RWMutex(path, opts...), minSeeds: 5, minGrants: 40,
				queues: []string{path},
			}.run(t, checked)
		})
	}
}

func TestSemaphoreRespectsCapacityUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks")
	queues := map[string][]string{
		"kazoo": {path, path + "-__lock__"}, "curator": {path + "/locks", path + "/leases"},
	}
	for name, opts := range map[string][]lock.Option{"kazoo": nil, "curator": {lock.CuratorNames()}} {
		t.Run(name, func(t *testing.T) {
			recipeSearch{
				recipe: lockholders.Semaphore(path, opts...), minSeeds: 5, minGrants: 40,
				queues: queues[name],
			}.run(t, checked)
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
