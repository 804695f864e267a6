package strong

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

const cloudFsync = 10 * time.Millisecond

// runOnCloudDisks runs f with three members whose fsyncs take cloudFsync.
func runOnCloudDisks(t *testing.T, roundTrip time.Duration, f func(x *cloudCluster)) {
	runWithSimDisks(t, 3, withoutSnapshots, func(t *testing.T, c *faultCluster) {
		x := &cloudCluster{faultCluster: c, t: t, leader: c.awaitLeader(t)}
		x.leader.write(t, "/x")
		for _, m := range c.members {
			m.disk.Set(simdisk.Faults{Slow: cloudFsync})
		}
		c.spreadOut(roundTrip)
		var stop context.CancelFunc
		x.running, stop = context.WithCancel(t.Context())
		defer x.load.Wait()
		defer stop()
		f(x)
	})
}

type cloudCluster struct {
	*faultCluster
	t       *testing.T
	leader  *faultMember
	load    sync.WaitGroup
	running context.Context // canceled when the background load must stop
}

// update writes through m, and returns the latency.
func (x *cloudCluster) update(m *faultMember) time.Duration {
	begun := time.Now()
	_, err := tiers.Do(x.t.Context(), m.currentTier(), tiers.Txn{Ops: []tiers.Op{set("/x", "")}})
	if err != nil {
		x.t.Errorf("write at %s = %v, want success", m.name, err)
	}
	return time.Since(begun)
}

func TestWriteBesideOtherWritesWaitsForAtMostTwoFsyncs(t *testing.T) {
	t.Parallel()
	const otherWritesPerSecond = 100
	// A distant leader must keep its window. With one entry in flight, a write would wait for half
	// of an earlier write's round trip too.
	for _, roundTrip := range []time.Duration{time.Millisecond, 80 * time.Millisecond} {
		runOnCloudDisks(t, roundTrip, func(x *cloudCluster) {
			x.load.Go(func() {
				r := rand.New(rand.NewPCG(1, 2))
				for pause(x.running, time.Duration(r.ExpFloat64()*float64(time.Second/otherWritesPerSecond))) {
					m := x.members[r.IntN(len(x.members))]
					x.load.Go(func() { x.update(m) })
				}
			})
			time.Sleep(time.Second)
			r := rand.New(rand.NewPCG(3, 4))
			for trips, m := range map[time.Duration]*faultMember{1: x.leader, 2: x.others(x.leader)[0]} {
				took := make([]time.Duration, 31)
				for i := range took {
					time.Sleep(time.Duration(r.Int64N(int64(3 * cloudFsync))))
					took[i] = x.update(m)
				}
				slices.Sort(took)
				limit := trips*roundTrip + max(2*cloudFsync, roundTrip*2/5)
				if median := took[len(took)/2]; median > limit {
					x.t.Errorf("round trip %v: median write at %s = %v, want at most %v", roundTrip, m.name,
						median, limit)
				}
			}
		})
	}
}

// Clients that took turns in two groups would complete a write only with every second fsync.
func TestWaitingClientsShareOneFsync(t *testing.T) {
	const clients = 16
	runOnCloudDisks(t, time.Millisecond, func(x *cloudCluster) {
		var done atomic.Int64
		for i := range clients {
			x.load.Go(func() {
				for time.Sleep(time.Duration(i) * time.Millisecond); x.running.Err() == nil; done.Add(1) {
					x.update(x.members[i%len(x.members)])
				}
			})
		}
		time.Sleep(time.Second)
		done.Store(0)
		time.Sleep(100 * cloudFsync)
		if got, want := done.Load(), int64(70*clients); got < want {
			x.t.Errorf("%d writes in the time of 100 fsyncs, want at least %d", got, want)
		}
	})
}
