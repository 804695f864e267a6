package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// healthTimeout limits the request for the health report of a member that has just responded.
const healthTimeout = 2 * peernet.MaxRoundTrip

// health maps each member that responds to the reason why it does not count toward a quorum, such
// as a full disk. The reason is empty for a healthy member.
type health map[string]string

func (h health) isHealthy(name string) bool {
	problem, responds := h[name]
	return responds && problem == ""
}

// probeHealth requests the health reports of the named members.
func (ms *Manager) probeHealth(ctx context.Context, names []string) health {
	reachable := ms.raft.Reachable(ctx, names)
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	h := make(health)
	var mu sync.Mutex
	var probes sync.WaitGroup
	for name := range reachable {
		probes.Go(func() {
			problem := "no health report"
			if s, err := ms.raft.StatusOf(ctx, name); err == nil {
				problem = ms.voterProblem(s)
			}
			mu.Lock()
			defer mu.Unlock()
			h[name] = problem
		})
	}
	probes.Wait()
	return h
}

// checkWritable returns tiers.ErrNewConfigNoQuorum if an operator's change takes the vote from a
// healthy voter, and leaves no healthy majority among the remaining and joining voters. The joining
// ones cannot be probed yet, and count as healthy.
//
// Taking the vote from an unhealthy voter is a repair, and needs only a reachable majority.
func (ms *Manager) checkWritable(ctx context.Context, departing, remaining, joining []string) error {
	if len(departing) == 0 {
		return nil
	}
	h := ms.probeHealth(ctx, slices.Concat(departing, remaining))
	if err := ctxerr.Of(ctx); err != nil {
		return fmt.Errorf("%w: check the health of the voters: %w", tiers.ErrNewConfigNoQuorum, err)
	}
	for _, name := range joining {
		h[name] = ""
	}
	return h.checkWritable(departing, slices.Concat(remaining, joining))
}

// checkWritable implements Manager.checkWritable.
func (h health) checkWritable(departing, remaining []string) error {
	needed := slices.DeleteFunc(slices.Clone(departing),
		func(name string) bool { return !h.isHealthy(name) })
	var problems []string
	for _, name := range remaining {
		if problem, responds := h[name]; !responds {
			problems = append(problems, name+": unreachable")
		} else if problem != "" {
			problems = append(problems, name+": "+problem)
		}
	}
	healthy := len(remaining) - len(problems)
	if len(needed) == 0 || 2*healthy > len(remaining) {
		return nil
	}
	return fmt.Errorf("%w: the change would lose the quorum: without %s, only %d of %d voters can write (%s): start or repair the others first",
		tiers.ErrNewConfigNoQuorum, strings.Join(needed, " and "), healthy, len(remaining),
		strings.Join(problems, "; "))
}

// checkPlanWritable applies checkWritable to a reconfiguration.
func (ms *Manager) checkPlanWritable(ctx context.Context, p *plan) error {
	var departing, remaining, joining []string
	for _, s := range p.stay {
		switch {
		case s.wantVote && s.inConfig:
			remaining = append(remaining, s.Name)
		case s.wantVote:
			joining = append(joining, s.Name)
		case s.Votes:
			departing = append(departing, s.Name)
		}
	}
	for _, s := range p.leave {
		if s.Votes {
			departing = append(departing, s.Name)
		}
	}
	return ms.checkWritable(ctx, departing, remaining, joining)
}

// departuresByHealth is like departures, but also puts unhealthy members before healthy ones.
// In the opposite order, the voters might be unable to commit the next step.
func (p *plan) departuresByHealth(self string, probe func(names []string) health) []Seat {
	var h health
	seats := p.departures(self, func(names []string) map[string]bool {
		h = probe(names)
		reachable := make(map[string]bool)
		for name := range h {
			reachable[name] = true
		}
		return reachable
	})
	var first, last []Seat
	for _, s := range seats {
		if h.isHealthy(s.Name) || s.Name == self {
			last = append(last, s)
		} else {
			first = append(first, s)
		}
	}
	return append(first, last...)
}
