package lock_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
	"github.com/strata-coord/strata/internal/testkit/faults/searchcluster"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// withRealMembers runs f with three real members on a simulated network and fake time.
func withRealMembers(
	t *testing.T, f func(t *testing.T, nodes []*coord.Node, network *simnet.Net),
	opts ...coordtest.Option,
) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, append(opts, coordtest.Seed(2))...)
		nodes := []*coord.Node{c.Node(0), c.Node(1), c.Node(2)}
		// The simulator offers further faults, such as one-way partitions.
		network := c.Network(0).(*clustertest.Machine).Net
		f(t, nodes, network)
	})
}

// All recipes run on real members while the network is partitioned, frozen, asymmetric or slow. No
// grants conflict, tokens increase, and no znodes are left.
func TestRecipesStaySafeUnderRandomNetworkFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks", wiretap.PipelinedAppends)
	eachSeed(t, 1, func(t *testing.T, seed uint64) { runWithNetworkFaults(t, seed, checked) })
}

func runWithNetworkFaults(t *testing.T, seed uint64, checked *longtest.Coverage) {
	withRealMembers(t, func(t *testing.T, nodes []*coord.Node, network *simnet.Net) {
		s := newFaultRun(nil)
		s.timeout, s.hold = time.Minute, 20*time.Second // long enough for sessions to expire
		recipes := map[string]lockholders.Recipe{
			"/locks/mutex":     lockholders.Mutex("/locks/mutex"),
			"/locks/rw":        lockholders.RWMutex("/locks/rw"),
			"/locks/semaphore": lockholders.Semaphore("/locks/semaphore"),
			"/locks/lease":     leaseRecipe("/locks/lease"),
			"/locks/election":  electionRecipe(t, "/locks/election"),
		}
		var work, faults sync.WaitGroup
		n := uint64(0)
		for path, recipe := range recipes {
			for i, node := range nodes {
				n++
				rng := rand.New(rand.NewPCG(seed, n))
				work.Go(func() {
					s.contend(t, 3, node, fmt.Sprintf("%s of %d", path, i), rng, recipe)
				})
			}
		}
		orders := &counterModel{path: "/locks/orders"}
		for i, node := range nodes {
			rng := rand.New(rand.NewPCG(seed, uint64(1000+i)))
			work.Go(func() {
				for range 10 {
					orders.add(t, node, rng, 20_000)
					<-time.After(time.Duration(rng.IntN(10_000)) * time.Millisecond)
				}
			})
		}
		ctx, over := context.WithCancel(t.Context())
		faults.Go(func() { injectNetworkFaults(ctx, network, rand.New(rand.NewPCG(seed, 0))) })
		work.Wait()
		over()
		faults.Wait()
		<-time.After(time.Minute)
		s.check(t, checked, 10)
		orders.check(t, nodes[0])
		expectCleanup(t, nodes[0].Tier(), "/locks/mutex", "/locks/rw", "/locks/semaphore",
			"/locks/semaphore-__lock__", "/locks/lease", "/locks/election", "/locks/orders")
	}, searchcluster.Option(t, seed, checked))
}

// injectNetworkFaults applies and heals random faults until ctx is done.
func injectNetworkFaults(ctx context.Context, network *simnet.Net, rng *rand.Rand) {
	for {
		a := rng.IntN(3)
		b, c := (a+1)%3, (a+2)%3
		heal := network.Heal
		switch rng.IntN(6) {
		case 0, 1:
			network.Partition([]string{ip(a)}, []string{ip(b), ip(c)})
		case 2:
			network.Cut(ip(a), ip(b))
			network.Cut(ip(a), ip(c))
		case 3:
			network.Bridge(ip(a), []string{ip(b)}, []string{ip(c)})
		case 4:
			network.Freeze(ip(a))
			heal = func() { network.Thaw(ip(a)) }
		case 5:
			network.SetDelay(50*time.Millisecond, 400*time.Millisecond)
			heal = func() { network.SetDelay(0, time.Millisecond) }
		}
		wait := func(longest int) {
			select {
			case <-time.After(time.Duration(rng.IntN(longest)) * time.Millisecond):
			case <-ctx.Done():
			}
		}
		wait(25_000)
		heal()
		if ctx.Err() != nil {
			return
		}
		wait(10_000)
	}
}

var _ lock.Node = (*coord.Node)(nil)
