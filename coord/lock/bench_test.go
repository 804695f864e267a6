package lock_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// threeNodes starts three members in this process, on real time and with durable logs. It does not
// use coordtest, whose simulated disks would leave the cost of fsync out of the results.
func threeNodes(b *testing.B) (nodes []*coord.Node) {
	network := simnet.New(2)
	network.KeepFsyncs()
	join := []string{ip(0) + ":7400", ip(1) + ":7400", ip(2) + ":7400"}
	for i, bind := range join {
		n, err := coord.Open(b.Context(), coord.Config{
			Name: fmt.Sprintf("m%d", i), Dir: b.TempDir(), Bind: bind, Join: join,
			BootstrapExpect: 3, Network: network.Host(ip(i)),
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			if err := n.Close(); err != nil {
				b.Error(err)
			}
		})
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		if err := n.Ready(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	return nodes
}

// BenchmarkMutex measures an Acquire and Release cycle, with one contender and with many contenders
// spread over the members.
func BenchmarkMutex(b *testing.B) {
	for _, clients := range []int{1, 16} {
		b.Run(fmt.Sprint(clients), func(b *testing.B) {
			nodes := threeNodes(b)
			b.ReportAllocs()
			begin := time.Now()
			b.ResetTimer()
			var all sync.WaitGroup
			for i := range clients {
				all.Go(func() {
					m := lock.New(nodes[i%len(nodes)], "/locks/bench")
					for range (b.N + clients - 1) / clients {
						held, err := m.Acquire(b.Context())
						if err == nil {
							err = held.Release(b.Context())
						}
						if err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			b.ReportMetric(float64(b.N)/time.Since(begin).Seconds(), "cycles/s")
		})
	}
}
