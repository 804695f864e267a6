package gate

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// Callers that wait outside the gate share the limit, and the retry delays keep their rejected
// attempts few.
func TestAdmitEnforcesSharedLimitWithFewRetries(t *testing.T) {
	for _, x := range []struct {
		name    string
		limit   traffic.Limit
		lo, hi  int64 // admitted in ten seconds
		refused int64 // at most
	}{
		{"rate", traffic.Limit{Rate: 100}, 950, 1015, 1500},
		{"slow", traffic.Limit{Rate: 0.01}, 1, 1, 150}, // fifty callers retry every five seconds
		{"bytes", traffic.Limit{Bytes: 100_000}, 950, 1030, 11_000},
		{"concurrent", traffic.Limit{Concurrent: 2}, 5000, 20_010, 11_000},
		{"two bounds", traffic.Limit{Rate: 100, Concurrent: 1}, 900, 1015, 1500},
	} {
		t.Run(x.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x.limit.Client = "10.0.0.0/24"
				g := gateOf(t, x.limit)
				var admitted, refused atomic.Int64
				var work sync.WaitGroup
				end := time.Now().Add(10 * time.Second)
				for range 50 {
					work.Go(func() {
						p := NewPass(noisy)
						for time.Now().Before(end) {
							ticket, rejection := p.Admit(g, &get, time.Now())
							if rejection != nil {
								refused.Add(1)
								time.Sleep(min(rejection.After, 5*time.Second))
								continue
							}
							admitted.Add(1)
							time.Sleep(time.Millisecond)
							ticket.Done(time.Now(), 960)
						}
					})
				}
				work.Wait()
				n, rejected := admitted.Load(), refused.Load()
				if n < x.lo || n > x.hi || rejected > x.refused {
					t.Errorf("%d were admitted, want %d to %d; %d refused, want at most %d", n,
						x.lo, x.hi, rejected, x.refused)
				}
				if c := g.Counts(time.Now())[0]; c.Held != rejected || c.HeldFor == 0 || c.Waiting != 0 {
					t.Errorf("count after %d rejections = %+v, want as many held and none waiting",
						rejected, c)
				}
				if ticket, rejection := NewPass(quiet).Admit(g, &get, time.Now()); ticket != nil ||
					rejection != nil {
					t.Error("Admit limited a client outside the subnet")
				}
			})
		})
	}
}
