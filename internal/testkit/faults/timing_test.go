package faults

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestEveryGroupOfSeedsHasInstantAndDistantTimings(t *testing.T) {
	for first := uint64(1); first < 400; first += 8 {
		instant, distant := 0, 0
		for seed := first; seed < first+8; seed++ {
			timing := NewTiming(seed)
			_, link := timing.Link("a", "b")
			if link == 0 && timing.Fsync("a") == 0 {
				instant++
			}
			if timing.Distant() {
				distant++
			}
		}
		if instant != 2 || distant != 3 {
			t.Errorf("eight seeds from %d: %d are instant and %d distant, want 2 and 3",
				first, instant, distant)
		}
	}
}

// distantTiming returns the first Timing that spans regions.
func distantTiming() Timing {
	for seed := uint64(1); ; seed++ {
		if timing := NewTiming(seed); timing.Distant() {
			return timing
		}
	}
}

func TestTimingDiffersByLinkDirectionAndDisk(t *testing.T) {
	const hosts = 5
	timing, times := distantTiming(), make(map[time.Duration]bool)
	for i := range hosts {
		from := fmt.Sprint("10.0.0.", i)
		times[timing.Fsync(from)] = true
		for j := range hosts {
			low, _ := timing.Link(from, fmt.Sprint("10.0.0.", j))
			if (low == 0) != (i == j) {
				t.Errorf("latency from host %d to host %d = %v, want 0 only within a host", i, j, low)
			}
			times[low] = true
		}
	}
	if want := hosts*hosts + 1; len(times) != want {
		t.Errorf("the links and disks have %d different times, want %d", len(times), want)
	}
}

func TestHealingRestoresTheTiming(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		w, timing := newStubCluster(), distantTiming()
		w.net.SetDistances(timing.Link)
		w.Disk("a").AddLatency(timing.Fsync("host-a"))
		n := New(w, 1)
		err := n.Run(t.Context(), Schedule{Length: time.Second, Steps: []Step{
			{Fault: Delay{Low: time.Second, High: time.Second}},
			{Fault: Delay{Low: time.Second, High: time.Second, Link: true}},
			{Fault: DiskSlow{Who: "a", By: time.Second}},
		}})
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		if _, err := w.net.Host("host-a").Dial(t.Context(), "host-b:1"); err == nil {
			t.Fatal("Dial succeeded without a listener")
		}
		thereLow, thereHigh := timing.Link("host-a", "host-b")
		backLow, backHigh := timing.Link("host-b", "host-a")
		if took := time.Since(start); took < thereLow+backLow || took > thereHigh+backHigh {
			t.Errorf("a round trip took %v, want %v to %v", took, thereLow+backLow, thereHigh+backHigh)
		}
		start = time.Now()
		if err := w.Disk("a").Prober()(); err != nil {
			t.Fatal(err)
		}
		if took, want := time.Since(start), timing.Fsync("host-a"); took != want {
			t.Errorf("an fsync took %v, want %v", took, want)
		}
	})
}
