package strong

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults"
)

// releases says which members of a faultCluster pretend to be of release 0.1.0.
type releases struct {
	mu     sync.Mutex
	old    map[string]bool // guarded by mu; of the next start
	raised bool            // guarded by mu; an operator has raised the level: nobody goes back
	hasty  bool            // constant: the operator does not ask whether all can follow
}

func (r *releases) isOld(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.old[name]
}

// begin makes all members old.
func (r *releases) begin(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.old = make(map[string]bool)
	for _, n := range names {
		r.old[n] = true
	}
}

// raise returns the members that can't follow; empty: from now on none goes back.
func (r *releases) raise() (who string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, old := range r.old {
		if old && !r.hasty {
			who = max(who, name)
		}
	}
	r.raised = r.raised || who == ""
	return who
}

// Exchange chooses the program of the next start.
func (c *faultCluster) Exchange(name string, back bool) string {
	r := &c.releases
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.old != nil {
		r.old[name] = back && !r.raised
	}
	if r.old[name] {
		return "the older program"
	}
	return "the newer program"
}

// Raise asks the leader, in the background, until it is done.
func (c *faultCluster) Raise() string {
	if who := c.releases.raise(); who != "" {
		return "refused, as " + who + " can't follow"
	}
	c.starts.Go(func() {
		for {
			if m := c.member(c.Leader()); m != nil {
				if tier := m.now(); tier != nil && tier.RaiseLevel(NewestLevel) == nil {
					return
				}
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-c.over:
				return
			}
		}
	})
	return "by whoever leads"
}

// A level that is raised while a member can't follow is found by the kit's checks.
func TestARaiseTooEarlyIsFound(t *testing.T) {
	x := trial{
		seed: 1, size: 3, rounds: 1, tune: slowTimers,
		pace: pace{150 * time.Millisecond, 2 * time.Second},
	}
	x.faults = func(*rand.Rand) faults.Schedule {
		return faults.Schedule{Length: 10 * time.Second, Steps: []faults.Step{
			{At: time.Second, For: time.Second, Fault: faults.Exchange{Who: "m1"}},
			{At: 5 * time.Second, Fault: faults.Raise{}},
		}}
	}
	for _, hasty := range []bool{false, true} {
		x.prepare = func(c *faultCluster) {
			c.releases.begin(c.Members())
			c.releases.hasty = hasty
		}
		if o := x.run(t); len(o.wrong) > 0 != hasty {
			t.Errorf("hasty %v: %q\n%v", hasty, o.wrong, o.report)
		}
	}
}

// exchanging mixes exchanges of programs, one member after the other, and attempts to raise the
// level into schedules.
func exchanging(size int, mixed func(*rand.Rand) faults.Schedule) func(*rand.Rand) faults.Schedule {
	next := 0
	return func(r *rand.Rand) faults.Schedule {
		s := faults.Generate(r, faults.Options{})
		if mixed != nil {
			s = mixed(r)
		}
		for i := range s.Steps {
			switch r.IntN(8) {
			case 0, 1, 2:
				s.Steps[i].Fault = faults.Exchange{Who: faults.Who(fmt.Sprintf("m%d", next%size+1))}
				next++
			case 3:
				s.Steps[i].Fault = faults.Raise{}
			}
		}
		return s
	}
}
