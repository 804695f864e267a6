package gate

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

// TestStock: requests that arm a watch wait for room, or for as long as they have patience. Those
// that arm none do not wait.
func TestStock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gateOf(t, Limit{Tag: "report", Watches: 3})
		var has atomic.Int32 // timers change it, too
		has.Store(1)
		stop := g.Count(func(of func(*Client) bool) (sessions, watches int) {
			if !of(&noisy) || of(&quiet) {
				t.Error("others are counted")
			}
			return 0, int(has.Load())
		})
		arm := get
		arm.Arms = true
		ask := func(r *Request) *Ticket {
			return NewPass(noisy).Ask(g, r, time.Now(), time.Second)
		}
		for range 2 {
			x := ask(&arm)
			if !x.Try(time.Now()) {
				t.Fatal("there is room for three")
			}
			has.Add(1)
			x.Done(time.Now(), 0)
		}
		if ask(&get) != nil || NewPass(quiet).Ask(g, &arm, time.Now(), time.Second) != nil {
			t.Error("others are limited")
		}
		for _, fires := range []time.Duration{300 * time.Millisecond, time.Hour} {
			x, begun := ask(&arm), time.Now()
			if x.Try(begun) {
				t.Fatal("there is room for a fourth")
			}
			if c := g.Counts(begun)[0]; c.Waiting != 1 || c.HasWatches != 3 {
				t.Errorf("%+v", c)
			}
			fired := time.AfterFunc(fires, func() { has.Add(-1) })
			x.Wait(context.Background())
			fired.Stop()
			has.Add(1)
			x.Done(time.Now(), 0)
			if took := time.Since(begun); took < min(fires, time.Second) ||
				took > min(fires+quotaPollInterval, time.Second) {
				t.Errorf("it has waited for %v, and a watch fired after %v", took, fires)
			}
		}
		if ticket, no := NewPass(noisy).Admit(g, &arm, time.Now()); ticket != nil || no == nil ||
			no.After < quotaPollInterval {
			t.Errorf("a program is told %+v", no)
		}

		trial, err := g.Trial(Limit{Tag: "report", Watches: 5})
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			has.Add(1)
			trial.Add(&traffic.Request{At: time.Now(), Op: "getData", Path: "/", Watch: true,
				Client: noisyAt, Tag: "report"})
			trial.Add(&traffic.Request{At: time.Now(), Op: "getData", Path: "/", Client: noisyAt,
				Tag: "report"})
		}
		if v := trial.Victims(); len(v) != 1 || v[0].Requests != 3 || v[0].Held != 2 {
			t.Errorf("%+v", v)
		}
		x, begun := ask(&arm), time.Now()
		time.AfterFunc(time.Second/2, func() {
			if err := g.Set([]Limit{{Tag: "report", Watches: 4}}); err != nil {
				t.Error(err)
			}
		})
		x.Wait(context.Background())
		if took := time.Since(begun); took > time.Second/2+quotaPollInterval {
			t.Errorf("the limit is over, and it has waited for %v", took)
		}
		stop()
		time.Sleep(maxCountAge)
		if !ask(&arm).Try(time.Now()) {
			t.Error("a server that has gone is counted")
		}
	})
}

// TestSessionsAhead tells whom a limit of sessions would let wait.
func TestSessionsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // to count takes no time
		g, has := New(), 0
		defer g.Count(func(func(*Client) bool) (sessions, watches int) { return has, 0 })()
		trial, err := g.Trial(Limit{Client: "10.0.0.7", Sessions: 3})
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			has++
			for _, op := range []string{traffic.OpConnect, traffic.OpReconnect, "getData"} {
				trial.Add(&traffic.Request{At: time.Now(), Op: op, Client: noisyAt,
					Session: int64(has)})
			}
		}
		if v := trial.Victims(); len(v) != 1 || v[0].Requests != 5 || v[0].Held != 2 {
			t.Errorf("%+v", v)
		}
		comes := Request{Op: jute.OpCreateSession}
		if NewPass(noisy).Ask(gateOf(t, Limit{Client: "10.0.0.7", Rate: 1}), &comes, time.Now(),
			0) != nil {
			t.Error("a limit of requests is for new clients")
		}
	})
}
