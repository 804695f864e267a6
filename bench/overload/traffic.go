package overload

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
	"github.com/strata-coord/strata/bench/load"
)

const (
	// serviceQuota is the CPU quota of a busy instance, in cores.
	serviceQuota = 0.25
	// arrivalGap is the mean time between requests, which offers an instance 150% of its capacity.
	arrivalGap = float64(service.RequestCost) / serviceQuota / 1.5
	// requestTimeout ends the traffic to an instance that hangs.
	requestTimeout = time.Minute
)

// withTraffic overloads the instances at addrs while during runs, and returns the latencies of the
// requests. Like a proxy, it drops a request if the instance already has inFlight of them.
func withTraffic(ctx context.Context, addrs []string, inFlight int, during func() error) (*load.Latency, error) {
	client := &http.Client{Timeout: requestTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: inFlight}}
	defer client.CloseIdleConnections()
	var mu sync.Mutex // guards latency and failure
	var failure error
	latency := load.NewLatency()
	request := func(addr string) {
		began := time.Now()
		err := service.Call(ctx, client, addr, service.PathWork, nil)
		mu.Lock()
		defer mu.Unlock()
		latency.Add(time.Since(began))
		if err != nil {
			failure = err
		}
	}

	arrivals, stop := context.WithCancel(ctx)
	var sources sync.WaitGroup
	for i, addr := range addrs {
		sources.Go(func() { generateArrivals(arrivals, uint64(i), inFlight, func() { request(addr) }) })
	}
	err := during()
	stop()
	sources.Wait()
	return latency, errors.Join(err, failure)
}

// generateArrivals calls request at random times until ctx is done, and then waits for the calls.
func generateArrivals(ctx context.Context, seed uint64, inFlight int, request func()) {
	random := rand.New(rand.NewPCG(seed, 0))
	var requests errgroup.Group
	requests.SetLimit(inFlight)
	for next := time.Now(); burst.Sleep(ctx, time.Until(next)) == nil; {
		next = next.Add(time.Duration(random.ExpFloat64() * arrivalGap))
		requests.TryGo(func() error {
			request()
			return nil
		})
	}
	_ = requests.Wait() // no call returns an error
}
