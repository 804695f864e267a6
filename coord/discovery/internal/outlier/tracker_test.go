package outlier

import (
	"context"
	"iter"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// The tests of discovery.Transport and of the gRPC balancer cover the rule for ejections.

// firstOf is a Set whose load balancing always prefers its first instance.
type firstOf []*Endpoint

func (s firstOf) Pick() (*Endpoint, error)   { return s[0], nil }
func (s firstOf) Ready() iter.Seq[*Endpoint] { return slices.Values(s) }

func (s firstOf) begin(t *Tracker) (string, *Attempt) {
	e, a := Pick(t, s, func(e *Endpoint) Endpoint { return *e },
		func(*Endpoint) bool { return true }, false)
	return e.Addr, a
}

func newPair() firstOf { return firstOf{{Addr: "a", Weight: 1}, {Addr: "b", Weight: 1}} }

func timeOut(t *testing.T, a *Attempt) {
	<-time.After(minTimeout)
	a.Unanswered(t.Context(), os.ErrDeadlineExceeded)
}

func wantPick(t *testing.T, tracker *Tracker, set firstOf, want string) {
	t.Helper()
	got, a := set.begin(tracker)
	a.Unanswered(t.Context(), nil)
	if got != want {
		t.Errorf("Pick() = %s, want %s", got, want)
	}
}

func TestRequestToRemovedInstanceDoesNotAffectSuccessor(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, old := set.begin(tracker)
		tracker.Remove("a")
		_, a := set.begin(tracker)
		timeOut(t, a)
		old.Responded()
		wantPick(t, tracker, set, "b")
	})
}

func TestOnlyTimeoutOfCurrentRegistrationEjectsInstance(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, old := set.begin(tracker)
		set[0].Since = time.Now()
		wantPick(t, tracker, set, "a")
		_, current := set.begin(tracker)
		timeOut(t, old)
		wantPick(t, tracker, set, "a")
		timeOut(t, current)
		wantPick(t, tracker, set, "b")
	})
}

func TestEarlierResponseCountsFromStartOfItsRequest(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, oldest := set.begin(tracker)
		_, slow := set.begin(tracker)
		_, stream := set.begin(tracker)
		_, newest := set.begin(tracker)
		stream.RespondedEarlier()
		oldest.RespondedEarlier()
		timeOut(t, slow)
		wantPick(t, tracker, set, "a")
		timeOut(t, newest)
		wantPick(t, tracker, set, "b")
	})
}

func TestLateResponseLiftsEjection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, slow := set.begin(tracker)
		_, a := set.begin(tracker)
		timeOut(t, a)
		slow.Responded()
		wantPick(t, tracker, set, "a")
	})
}

func TestTimeoutWhileConnectingAlwaysEjects(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, older := set.begin(tracker)
		_, connecting := set.begin(tracker)
		older.Responded()
		<-time.After(minTimeout)
		connecting.FailedToConnect(t.Context(), os.ErrDeadlineExceeded)
		wantPick(t, tracker, set, "b")

		_, b := set.begin(tracker)
		timeOut(t, b)
		wantPick(t, tracker, set, "a") // the last resort ignores the kind of fault
	})
}

func TestConsecutiveTimeoutsAtReplacementCostEjectedInstanceOneRequest(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		beginEndless := func() string {
			e, _ := Pick(tracker, set, func(e *Endpoint) Endpoint { return *e },
				func(*Endpoint) bool { return true }, true)
			return e.Addr
		}
		beginEndless() // a stream does not make a busier than b
		_, pending := set.begin(tracker)
		_, a := set.begin(tracker)
		timeOut(t, a)
		_, slow := set.begin(tracker)
		_, slower := set.begin(tracker)
		_, fast := set.begin(tracker)
		fast.Responded()
		timeOut(t, slow)
		timeOut(t, slower)
		wantPick(t, tracker, set, "b") // a is busier
		timeOut(t, pending)

		if got := beginEndless(); got != "b" {
			t.Errorf("Pick() for an endless request = %s, want b", got)
		}
		wantPick(t, tracker, set, "a")
		wantPick(t, tracker, set, "b")
	})
}

func TestIsolatedTimeoutAtReplacementKeepsInstanceEjected(t *testing.T) {
	for _, fail := range []func(*Attempt, context.Context, error){
		(*Attempt).Unanswered, (*Attempt).FailedToConnect,
	} {
		faketime.Test(t, func(t *testing.T) {
			tracker, set := new(Tracker), newPair()
			_, a := set.begin(tracker)
			<-time.After(minTimeout)
			fail(a, t.Context(), os.ErrDeadlineExceeded)

			_, slow := set.begin(tracker)
			_, fast := set.begin(tracker)
			fast.Responded()
			timeOut(t, slow)
			wantPick(t, tracker, set, "b")
		})
	}
}

func TestUnsentTrialIsRepeated(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, a := set.begin(tracker)
		timeOut(t, a)
		<-time.After(timeoutEjection)
		wantPick(t, tracker, set, "a")
		if addr, _ := set.begin(tracker); addr != "a" {
			t.Errorf("Pick() after an unsent trial = %s, want another trial of a", addr)
		}
		wantPick(t, tracker, set, "b")
	})
}

func TestTrackerKeepsOnlyRecentlyUsedHosts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), newPair()
		_, a := set.begin(tracker)
		timeOut(t, a)
		for _, want := range []int{2, 2, 1} {
			wantPick(t, tracker, set[1:], "b")
			if len(tracker.hosts) != want {
				t.Errorf("%d hosts are tracked at %v, want %d", len(tracker.hosts), time.Now(), want)
			}
			<-time.After(ejectionRetention + time.Second)
		}
	})
}

func TestSearchForSubstituteFollowsWeights(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tracker, set := new(Tracker), append(newPair(), &Endpoint{Addr: "c", Weight: 3})
		_, a := set.begin(tracker)
		timeOut(t, a)
		got := make(map[string]int)
		for range 4000 {
			addr, a := set.begin(tracker)
			a.Responded()
			got[addr]++
		}
		// The tolerance is seven standard deviations.
		if got["a"] > 0 || got["b"] < 800 || got["b"] > 1200 {
			t.Errorf("picks = %v, want about b:1000 c:3000", got)
		}
	})
}

func TestBusyReplacementReturnsRequestsOnlyToReachableHost(t *testing.T) {
	for cause, want := range map[fault]bool{noResponse: true, noConnection: false} {
		ejected := &host{cause: cause, tried: 1, failed: 1}
		if got := ejected.keepsRequest(&host{waiting: 100}, true); got != want {
			t.Errorf("keepsRequest() after fault %d = %v, want %v", cause, got, want)
		}
	}
}
