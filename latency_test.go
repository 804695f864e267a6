package strata_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// regions describes a cluster whose members are all the same distance apart. It also has one
// non-voter and one agent.
type regions struct {
	voters           int
	roundTrip, fsync time.Duration
}

// caller is a client, and the round trips that its calls may take.
type caller struct {
	client
	name        string
	write, read time.Duration
}

func TestCallsTakeFewestRoundTrips(t *testing.T) {
	const ms = time.Millisecond
	var all []regions
	for _, voters := range []int{3, 5} {
		for _, roundTrip := range []time.Duration{10 * ms, 25 * ms, 80 * ms, 140 * ms, 200 * ms} {
			for _, fsync := range []time.Duration{ms / 2, 2 * ms, 10 * ms} {
				all = append(all, regions{voters, roundTrip, fsync})
			}
		}
	}
	few := []regions{{5, 10 * ms, ms}, {5, 80 * ms, 2 * ms}, {3, 200 * ms, ms}}
	for _, r := range longtest.Pick(longtest.PickQuick(few[2:], few), all) {
		t.Run(fmt.Sprintf("%d voters/%v apart/fsync %v", r.voters, r.roundTrip, r.fsync), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				callers, members := r.start(t)
				r.checkLatencies(t, "idle", callers)
				defer startTraffic(t, members)()
				time.Sleep(2 * r.roundTrip)
				r.checkLatencies(t, "busy", callers)
			})
		})
	}
}

// start returns a caller for each kind of node, and all members.
func (r regions) start(t *testing.T) (callers []caller, members []client) {
	var machines []*clustertest.Machine
	c := seeded.NewCluster(t, r.voters, coordtest.Configure(func(_ int, cfg *coord.Config) {
		machines = append(machines, cfg.Network.(*clustertest.Machine))
	}))
	nonVoter := c.AddMember(func(cfg *coord.Config) { cfg.Role = coord.Replica })
	agent, leader := c.AddAgent(), c.Leader()
	for i := range r.voters + 1 {
		members = append(members, c.Node(i))
	}
	trip := r.roundTrip
	callers = []caller{
		{c.Node(leader), "leader", trip, trip},
		{c.Node((leader + 1) % r.voters), "follower", 2 * trip, trip},
		{c.Node(nonVoter), "non-voter", 2 * trip, trip},
		{c.Agent(agent), "agent", 3 * trip, 2 * trip},
	}
	for _, at := range callers { // opens the session
		check(must(lock.New(at.client, "/locks/first").Acquire(t.Context())).Release(t.Context()))
	}
	must(members[0].Put(t.Context(), "/key", nil))
	for _, m := range machines {
		m.Disk().Set(simdisk.Faults{Slow: r.fsync})
	}
	c.SetLatency(trip/2, trip/2)
	time.Sleep(3 * time.Second)
	return callers, members
}

// startTraffic makes 100 writes and 100 reads per second, at random times and members.
func startTraffic(t *testing.T, members []client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	calls.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(time.Duration(rand.ExpFloat64() * float64(5*time.Millisecond)))
			calls.Go(func() {
				var err error
				if at := members[rand.N(len(members))]; n%2 == 0 {
					_, err = at.Put(ctx, "/key", nil)
				} else {
					_, _, err = at.Get(ctx, "/key")
				}
				if err != nil && ctx.Err() == nil {
					t.Errorf("background request = %v, want success", err)
				}
			})
		}
	})
	return func() {
		cancel()
		calls.Wait()
	}
}

// checkLatencies measures all calls of all callers concurrently, which saves simulated time.
func (r regions) checkLatencies(t *testing.T, load string, callers []caller) {
	// At short distances, queuing for the disks dominates, so a stable median needs more samples.
	samples := 11 + 2*int(150*time.Millisecond/r.roundTrip)
	ctx := t.Context()
	var measuring sync.WaitGroup
	defer measuring.Wait()
	for _, at := range callers {
		measure := func(what string, trips time.Duration, call func(i int) error) {
			took := make([]time.Duration, samples)
			for i := range took {
				time.Sleep(rand.N(20 * time.Millisecond))
				begun := time.Now()
				if err := call(i); err != nil {
					t.Errorf("%s %s at the %s = %v, want success", load, what, at.name, err)
				}
				took[i] = time.Since(begun)
			}
			slices.Sort(took)
			median, limit := took[samples/2], trips*115/100+5*time.Millisecond+3*r.fsync
			t.Logf("%s %s at the %s: %v of %v", load, what, at.name, median, limit)
			if median > limit {
				t.Errorf("median of %s %s at the %s = %v, want at most %v",
					load, what, at.name, median, limit)
			}
		}
		measuring.Go(func() {
			measure("Put", at.write, func(int) error { return errOf(at.Put(ctx, "/key", nil)) })
		})
		measuring.Go(func() {
			measure("Get", at.read, func(int) error { return errOf2(at.Get(ctx, "/key")) })
		})
		measuring.Go(func() {
			measure("Acquire", at.write, func(i int) error {
				held, err := lock.New(at.client, fmt.Sprint("/locks/", load, at.name, i)).Acquire(ctx)
				if err == nil {
					measuring.Go(func() { _ = held.Release(ctx) })
				}
				return err
			})
		})
	}
}
