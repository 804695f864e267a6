package gate

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// A request that sets a watch waits for free quota, up to its maximum wait. Other requests do not
// wait.
func TestWatchQuotaDelaysOnlyNewWatches(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := gateOf(t, traffic.Limit{Tag: "report", Watches: 3})
		var watchCount atomic.Int32 // also changed by timers
		watchCount.Store(1)
		stop := g.Count(func(matches func(*Client) bool) (sessions, watches int) {
			if !matches(&noisy) || matches(&quiet) {
				t.Error("the count's filter does not select exactly the limited client")
			}
			return 0, int(watchCount.Load())
		})
		watchRequest := get
		watchRequest.Arms = true
		request := func(r *Request) *Ticket {
			return NewPass(noisy).Ask(g, r, time.Now(), time.Second)
		}
		for range 2 {
			x := request(&watchRequest)
			if !x.Try(time.Now()) {
				t.Fatal("Try failed within the quota of three watches")
			}
			watchCount.Add(1)
			x.Done(time.Now(), 0)
		}
		if request(&get) != nil || NewPass(quiet).Ask(g, &watchRequest, time.Now(), time.Second) != nil {
			t.Error("the quota limited a request without a watch, or another client")
		}
		for _, fires := range []time.Duration{300 * time.Millisecond, time.Hour} {
			x, start := request(&watchRequest), time.Now()
			if x.Try(start) {
				t.Fatal("Try admitted a fourth watch, want it delayed")
			}
			if c := g.Counts(start)[0]; c.Waiting != 1 || c.HasWatches != 3 {
				t.Errorf("count = %+v, want one waiting request and three watches", c)
			}
			fired := time.AfterFunc(fires, func() { watchCount.Add(-1) })
			x.Wait(context.Background())
			fired.Stop()
			watchCount.Add(1)
			x.Done(time.Now(), 0)
			if took := time.Since(start); took < min(fires, time.Second) ||
				took > min(fires+quotaPollInterval, time.Second) {
				t.Errorf("the request waited %v, want until a watch fires (%v) but at most 1s", took, fires)
			}
		}
		if ticket, rejection := NewPass(noisy).Admit(g, &watchRequest, time.Now()); ticket != nil ||
			rejection == nil ||
			rejection.After < quotaPollInterval {
			t.Errorf("Admit() rejection = %+v, want one with a delay of at least the poll interval",
				rejection)
		}

		trial, err := g.Trial(traffic.Limit{Tag: "report", Watches: 5})
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			watchCount.Add(1)
			trial.Add(&traffic.Request{At: time.Now(), Op: "getData", Path: "/", Watch: true,
				Client: noisyAt, Tag: "report"})
			trial.Add(&traffic.Request{At: time.Now(), Op: "getData", Path: "/", Client: noisyAt,
				Tag: "report"})
		}
		if v := trial.Victims(); len(v) != 1 || v[0].Requests != 3 || v[0].Held != 2 {
			t.Errorf("Victims() = %+v, want one client with 2 of 3 requests throttled", v)
		}
		x, start := request(&watchRequest), time.Now()
		time.AfterFunc(time.Second/2, func() {
			if err := g.Set([]traffic.Limit{{Tag: "report", Watches: 4}}); err != nil {
				t.Error(err)
			}
		})
		x.Wait(context.Background())
		if took := time.Since(start); took > time.Second/2+quotaPollInterval {
			t.Errorf("the request waited %v, want it released when the limit is replaced after 500ms", took)
		}
		stop()
		time.Sleep(maxCountAge)
		if !request(&watchRequest).Try(time.Now()) {
			t.Error("the watches of an unregistered server still count toward the quota")
		}
	})
}

func TestDryRunOfSessionQuotaPredictsDelayedConnects(t *testing.T) {
	faketime.Test(t, func(t *testing.T) { // on fake time, counting takes no time
		g, open := New(), 0
		defer g.Count(func(func(*Client) bool) (sessions, watches int) { return open, 0 })()
		trial, err := g.Trial(traffic.Limit{Client: "10.0.0.7", Sessions: 3})
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			open++
			for _, op := range []string{traffic.OpConnect, traffic.OpReconnect, "getData"} {
				trial.Add(&traffic.Request{At: time.Now(), Op: op, Client: noisyAt,
					Session: int64(open)})
			}
		}
		if v := trial.Victims(); len(v) != 1 || v[0].Requests != 5 || v[0].Held != 2 {
			t.Errorf("Victims() = %+v, want one client with 2 of 5 connects throttled", v)
		}
		connect := Request{Op: jute.OpCreateSession}
		if NewPass(noisy).Ask(gateOf(t, traffic.Limit{Client: "10.0.0.7", Rate: 1}), &connect, time.Now(),
			0) != nil {
			t.Error("a request rate limit delayed a connect")
		}
	})
}
