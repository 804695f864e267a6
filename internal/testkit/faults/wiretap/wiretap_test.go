//go:build integration || long

package wiretap_test

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// A count that ordinary traffic raises would let a search pass without reaching its mechanism.
func TestHealthyClusterShowsOnlyTheMechanismsOfItsDistance(t *testing.T) {
	for name, c := range map[string]struct {
		latency time.Duration
		want    []string
	}{
		"local network": {100 * time.Microsecond, nil},
		"long links": {20 * time.Millisecond, []string{
			wiretap.DirectRounds, wiretap.OverlappingRounds, wiretap.PipelinedAppends,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				if got := countUnderLoad(t, c.latency); !slices.Equal(slices.Sorted(maps.Keys(got)), c.want) {
					t.Errorf("counts = %v, want only %q", got, c.want)
				}
			})
		})
	}
}

// countUnderLoad returns the counts of five members while a follower serves concurrent calls.
func countUnderLoad(t *testing.T, latency time.Duration) map[string]int {
	var mu sync.Mutex
	counts := make(map[string]int)
	counter := wiretap.New(func(subject string, n int) {
		mu.Lock()
		defer mu.Unlock()
		counts[subject] += n
	})
	c := seeded.NewCluster(t, 5, coordtest.Configure(func(_ int, cfg *coord.Config) {
		counter.Attach(t, cfg.Network.(*clustertest.Machine).Net)
	}))
	c.SetLatency(latency, latency)
	time.Sleep(5 * time.Second) // the members measure their round trips
	follower := c.Node((c.Leader() + 1) % 5)
	if _, err := follower.Put(t.Context(), "/x", nil); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	clear(counts)
	mu.Unlock()
	var calls sync.WaitGroup
	for range 100 {
		calls.Go(func() {
			if _, err := follower.Put(t.Context(), "/x", nil); err != nil {
				t.Error(err)
			}
		})
		calls.Go(func() {
			if _, err := follower.Children(t.Context(), "/x"); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(3 * time.Millisecond)
	}
	calls.Wait()
	mu.Lock()
	defer mu.Unlock()
	return maps.Clone(counts)
}
