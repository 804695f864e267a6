package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// stubCluster implements Cluster and only records the calls that it receives.
type stubCluster struct {
	net      *simnet.Net
	names    []string
	disks    map[string]*simdisk.Disk
	clock    *Clock
	dead     map[string]bool
	log      []string
	startErr error // returned by Start
}

func newStubCluster() *stubCluster {
	w := &stubCluster{net: simnet.New(1), names: []string{"a", "b", "c"},
		disks: make(map[string]*simdisk.Disk), clock: NewClock(), dead: make(map[string]bool)}
	for _, n := range w.names {
		w.disks[n] = simdisk.New(1, 0)
	}
	return w
}

func (w *stubCluster) Members() []string           { return w.names }
func (w *stubCluster) Leader() string              { return "b" }
func (w *stubCluster) Running(m string) bool       { return !w.dead[m] }
func (w *stubCluster) Host(m string) string        { return "host-" + m }
func (w *stubCluster) Net() *simnet.Net            { return w.net }
func (w *stubCluster) Disk(m string) *simdisk.Disk { return w.disks[m] }
func (w *stubCluster) Clock(string) *Clock         { return w.clock }
func (w *stubCluster) Kill(m string, _ simdisk.Tail) {
	w.dead[m] = true
	w.log = append(w.log, "kill "+m)
}
func (w *stubCluster) Stop(m string)     { w.dead[m] = true; w.log = append(w.log, "stop "+m) }
func (w *stubCluster) Handover(m string) { w.log = append(w.log, "handover "+m) }

func (w *stubCluster) Retune(m string, _ *rand.Rand) string {
	w.log = append(w.log, "retune "+m)
	return "others"
}

func (w *stubCluster) Exchange(m string, _ bool) string {
	w.log = append(w.log, "exchange "+m)
	return "another"
}

func (w *stubCluster) Raise() string {
	w.log = append(w.log, "raise")
	return "done"
}

func (w *stubCluster) SetVote(m string, votes bool) {
	w.log = append(w.log, fmt.Sprintf("%s votes: %t", m, votes))
}
func (w *stubCluster) Start(m string) error {
	delete(w.dead, m)
	w.log = append(w.log, "start "+m)
	return w.startErr
}

func TestSameSeedGeneratesSameSchedule(t *testing.T) {
	kinds := make(map[string]bool)
	for seed := range uint64(200) {
		a := Generate(rand.New(rand.NewPCG(seed, 1)), Options{Length: time.Minute})
		if b := Generate(rand.New(rand.NewPCG(seed, 1)),
			Options{Length: time.Minute}); !reflect.DeepEqual(a, b) {
			t.Fatalf("seed %d generated two different schedules", seed)
		}
		for _, s := range a.Steps {
			kinds[s.Fault.Kind()] = true
			if s.At < 0 || s.At >= a.Length || s.For <= 0 {
				t.Errorf("a step starts at %v and lasts %v, want a start within the schedule and a positive duration", s.At, s.For)
			}
		}
	}
	if len(kinds) != 21 {
		t.Errorf("generated %d kinds of faults, want 21: %v", len(kinds), kinds)
	}
}

func TestNemesisHealsAllFaultsBeforeReturning(t *testing.T) {
	for seed := range uint64(50) {
		faketime.Test(t, func(t *testing.T) {
			w := newStubCluster()
			n := New(w, seed)
			start := time.Now()
			if err := n.Run(t.Context(), Generate(n.Rand(), Options{})); err != nil {
				t.Fatal(err)
			}
			if d := time.Since(start); d != 30*time.Second {
				t.Errorf("Run took %v, want 30s", d)
			}
			if len(w.dead) > 0 || !w.clock.Now().Equal(time.Now()) {
				t.Errorf("after Run, members %v are down and the clock is off by %v; want all faults healed", w.dead, time.Until(w.clock.Now()))
			}
			for _, m := range w.names {
				if f := w.disks[m].Faults(); f != (simdisk.Faults{}) {
					t.Errorf("the disk of %s has faults %+v, want none", m, f)
				}
			}
			if r := n.Report(); len(r.Story) == 0 ||
				!strings.Contains(r.String(), fmt.Sprintf("seed %d:", seed)) {
				t.Errorf("Report() = %v, want the seed and an event log", r)
			}
		})
	}
}

func TestStepsRunOnScheduleAgainstSelectedMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		w := newStubCluster()
		n := New(w, 1)
		s := Schedule{Length: time.Minute, Steps: []Step{
			{At: time.Second, For: 10 * time.Second, Fault: Kill{Who: Leader}},
			{At: 2 * time.Second, For: time.Second, Fault: Kill{Who: "a"}},
			{At: 20 * time.Second, For: time.Second, Fault: ClockDrift{Rate: 0.5}},
		}}
		if err := n.Run(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if want := []string{"kill b", "kill a", "start a", "start b"}; !slices.Equal(w.log, want) {
			t.Errorf("calls = %v, want %v", w.log, want)
		}
		if r := n.Report(); r.Counts["kill"] != 2 || r.Counts["clock drift"] != 1 {
			t.Errorf("fault counts = %v, want two kills and one clock drift", r.Counts)
		}
		w.startErr = errors.New("start failed")
		if err := n.Run(t.Context(), s); !errors.Is(err, w.startErr) {
			t.Errorf("Run() = %v, want the error of Start", err)
		}
	})
}

func TestClockAppliesJumpDriftAndCorrection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := NewClock()
		c.Jump(-time.Hour)
		c.Drift(0.5)
		<-time.After(10 * time.Second)
		c.Drift(0)
		<-time.After(10 * time.Second)
		if d := time.Until(c.Now()); d != -time.Hour+5*time.Second {
			t.Errorf("clock offset = %v, want -59m55s", d)
		}
		c.Correct()
		if d := time.Until(c.Now()); d != 0 {
			t.Errorf("clock offset after Correct = %v, want 0", d)
		}
	})
}
