package strong

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The test needs the real scheduler and clock, so it is not parallel.
func TestRoundStartsAlthoughEachYieldBringsAnotherRead(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var (
		r           readRounds
		done        atomic.Bool
		application sync.WaitGroup
	)
	const limit = 50
	application.Go(func() {
		for i := 0; i < limit && !done.Load(); i++ {
			for start := time.Now(); time.Since(start) < maxReadGathering; {
			}
			r.mu.Lock()
			r.waiting = append(r.waiting, roundWaiter{})
			r.mu.Unlock()
			runtime.Gosched()
		}
	})

	r.yieldForMoreReads()
	done.Store(true)
	application.Wait()
	if n := len(r.waiting); n == limit {
		t.Errorf("the round waited for all %d reads, want it to start earlier", n)
	}
}
