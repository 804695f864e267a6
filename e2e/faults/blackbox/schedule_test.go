//go:build foreign

package blackbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// fault is a type of fault. Its inject function heals the fault before it returns.
type fault struct {
	name       string
	inject     func(*nemesis)
	topologies []topology // nil means all
	needsDNS   bool
	// exclusive is set if the guarantee under test assumes an otherwise healthy deployment.
	exclusive bool
}

func (f fault) String() string { return f.name }

type plannedFault struct {
	fault
	start time.Duration
	seed  uint64 // determines victims and durations
}

func (p plannedFault) String() string { return fmt.Sprintf("%s@%v", p.name, p.start) }

// scheduler plans rounds: one major fault, overlapped by up to three minor ones. It uses every
// major fault once before it repeats any.
type scheduler struct {
	rng                     *rand.Rand
	major, minor, remaining []fault
}

// newScheduler uses only the named faults, or all if names is empty.
func newScheduler(l layout, names []string) *scheduler {
	enabled := func(f fault) bool {
		return (f.topologies == nil || slices.Contains(f.topologies, l.topology)) &&
			(l.dns || !f.needsDNS) && (len(names) == 0 || slices.Contains(names, f.name))
	}
	return &scheduler{
		rng:   rand.New(rand.NewPCG(l.seed, 1)),
		major: filter(majorFaults, enabled),
		minor: filter(minorFaults, enabled),
	}
}

func (s *scheduler) next() []plannedFault {
	var plan []plannedFault
	if len(s.remaining) == 0 {
		s.remaining = shuffled(s.rng, s.major)
	}
	if len(s.remaining) > 0 {
		plan = append(plan, plannedFault{s.remaining[0], seconds(s.rng, 2, 4), s.rng.Uint64()})
		if s.remaining = s.remaining[1:]; plan[0].exclusive {
			return plan
		}
	}
	for _, f := range shuffled(s.rng, s.minor)[:min(len(s.minor), 1+s.rng.IntN(3))] {
		plan = append(plan, plannedFault{f, seconds(s.rng, 2, 14), s.rng.Uint64()})
	}
	return plan
}

func TestScheduleDependsOnlyOnSeed(t *testing.T) {
	describe := func(seed uint64) string {
		l := newLayout(seed, viaAgent)
		s := newScheduler(l, nil)
		return fmt.Sprint(s.next(), s.next(), s.next())
	}
	first, again, other := describe(1), describe(1), describe(2)
	if first != again || first == other {
		t.Errorf("seed 1 gave %s and %s, seed 2 gave %s", first, again, other)
	}
}
