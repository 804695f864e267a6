package faults

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// Nemesis injects scheduled faults into one simulated cluster, and logs them. Run must be called
// from one goroutine at a time, but the other methods may be called concurrently with it.
type Nemesis struct {
	c     Cluster
	seed  uint64
	start time.Time
	rand  *rand.Rand // owned by Run
	// Note, if set before the first Run, receives each line of the event log without its timestamp.
	Note func(format string, args ...any)

	mu     sync.Mutex
	last   time.Time      // time of the latest event; guarded by mu
	events []string       // guarded by mu
	counts map[string]int // injected faults by kind; guarded by mu
}

// New returns a Nemesis whose random choices are determined by seed.
func New(c Cluster, seed uint64) *Nemesis {
	return &Nemesis{c: c, seed: seed, start: time.Now(),
		rand: rand.New(rand.NewPCG(seed, 0x7e3e515)), counts: make(map[string]int)}
}

// Rand returns the seeded random source, for generating schedules. Do not use it during Run.
func (n *Nemesis) Rand() *rand.Rand { return n.rand }

// Say appends a line to the event log.
func (n *Nemesis) Say(format string, args ...any) {
	if n.Note != nil {
		n.Note(format, args...)
	}
	n.mu.Lock()
	n.last = time.Now()
	n.events = append(n.events,
		fmt.Sprintf("%10.3fs  ", time.Since(n.start).Seconds())+fmt.Sprintf(format, args...))
	n.mu.Unlock()
}

// Last returns when a fault last started or ended. Workloads concentrate requests around that time,
// when bugs are most likely.
func (n *Nemesis) Last() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.last
}

// pendingHeal is the scheduled end of an active fault.
type pendingHeal struct {
	at   time.Time
	kind string
	heal func() error
}

// Run executes one schedule. When it returns nil, all faults are healed and all members have been
// restarted. It returns an error if a member fails to start or ctx is done.
func (n *Nemesis) Run(ctx context.Context, s Schedule) error {
	start := time.Now()
	var open []pendingHeal
	defer func() {
		n.c.Net().Heal()
		for _, m := range n.c.Members() {
			n.c.Net().Thaw(n.c.Host(m))
		}
	}()
	until := func(at time.Time) error {
		for {
			next := -1
			for i, e := range open {
				if !e.at.After(at) && (next < 0 || e.at.Before(open[next].at)) {
					next = i
				}
			}
			when := at
			if next >= 0 {
				when = open[next].at
			}
			if err := sleep(ctx, time.Until(when)); err != nil {
				return err
			}
			if next < 0 {
				return nil
			}
			e := open[next]
			open = slices.Delete(open, next, next+1)
			n.Say("ends: %s", e.kind)
			if err := e.heal(); err != nil {
				return err
			}
		}
	}
	end := start.Add(s.Length)
	for _, step := range s.Steps {
		if err := until(start.Add(step.At)); err != nil {
			return err
		}
		leader := n.c.Leader()
		heal, description := step.Fault.Inject(n.c, n.rand)
		n.mu.Lock()
		n.counts[step.Fault.Kind()]++
		n.mu.Unlock()
		n.Say("%s: %s, for %v; leader %s", step.Fault.Kind(), description,
			step.For.Round(time.Millisecond), leader)
		if heal != nil {
			at := time.Now().Add(step.For)
			if at.After(end) {
				at = end
			}
			open = append(open, pendingHeal{at, step.Fault.Kind() + ", " + description, heal})
		}
	}
	if err := until(end); err != nil {
		return err
	}
	n.Say("all injected faults have been healed")
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Report summarizes the faults that a Nemesis has injected.
type Report struct {
	Seed   uint64
	Counts map[string]int // faults by kind
	Story  []string       // the event log, in order, with the time since the start
}

// Report returns a summary of the faults so far. It may be called at any time.
func (n *Nemesis) Report() Report {
	n.mu.Lock()
	defer n.mu.Unlock()
	return Report{Seed: n.seed, Counts: maps.Clone(n.counts), Story: slices.Clone(n.events)}
}

// String formats the seed and the event log.
func (r Report) String() string {
	return fmt.Sprintf("seed %d:\n%s", r.Seed, strings.Join(r.Story, "\n"))
}
