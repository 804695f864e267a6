package sharding

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// process is a simulated instance.
type process struct {
	Record
	id           string // its registration; empty without a session
	loaded       []bool // by shard
	silent       bool   // it does not respond to probes, as after a crash
	cannotLoad   bool
	cannotLead   bool
	sessionCount int
}

func (p *process) copies() (count int) {
	for _, loaded := range p.loaded {
		if loaded {
			count++
		}
	}
	return count
}

// simulation models a group's instances for a roster and a planner. In each step, the instances
// carry out a random part of their assignments. It checks the safety rules after every plan.
type simulation struct {
	*planner
	t          *testing.T
	rng        *rand.Rand
	roster     roster
	state      *State
	clock      time.Time
	zxid       tiers.Zxid
	processes  []*process
	registered map[string]*process
	locks      map[int]*process
	serving    map[int]bool
	served     map[int]bool
	poisoned   map[int]bool // shards whose primary is never ready
	grace      time.Duration
	maxCopies  int // of the processes that start from now on

	loads, writes int
}

func newSimulation(t *testing.T, spec Spec, seed uint64) *simulation {
	s := &simulation{t: t, rng: rand.New(rand.NewPCG(seed, 1)), state: NewState("/g"),
		clock: time.Unix(1, 0), locks: make(map[int]*process), serving: make(map[int]bool),
		served: make(map[int]bool), poisoned: make(map[int]bool),
		registered: make(map[string]*process)}
	s.planner = newPlanner(spec, s)
	return s
}

func (s *simulation) Serving(n int) bool    { return s.serving[n] }
func (s *simulation) everServed(n int) bool { return s.served[n] }

func (s *simulation) holder(n int) string {
	if p := s.locks[n]; p != nil {
		return p.id
	}
	return ""
}

func (s *simulation) Loaded(n int, id string) bool {
	p := s.registered[id]
	return p != nil && p.loaded[n]
}

func (s *simulation) loadedBy(n int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, p := range s.processes {
			if p.id != "" && p.loaded[n] && !yield(p.id) {
				return
			}
		}
	}
}

// start starts a process, with no data.
func (s *simulation) start(name, zone string, weight int) *process {
	p := &process{loaded: make([]bool, len(s.shards)),
		Name: name, Zone: zone, MaxMoves: 1 + s.rng.IntN(16), Prepare: time.Minute,
		Grace: s.grace, Stateful: true, MaxCopies: s.maxCopies,
		Process: fmt.Sprintf("%x", s.rng.Uint64()), Weight: weight}
	s.processes = append(s.processes, p)
	s.register(p)
	return p
}

func (s *simulation) register(p *process) {
	s.zxid++
	p.sessionCount++
	p.id, p.created = fmt.Sprint(p.Process, "-", p.sessionCount), s.zxid
	s.registered[p.id] = p
	s.publish(p)
}

func (s *simulation) publish(p *process) {
	if p.id != "" {
		s.zxid++
		p.modified = s.zxid
		s.state.Instances[p.id] = p.Record
	}
}

func (s *simulation) setWeight(p *process, weight int) {
	p.Weight = weight
	s.publish(p)
}

// expire ends the session of a process, which keeps its data.
func (s *simulation) expire(p *process) {
	delete(s.state.Instances, p.id)
	delete(s.registered, p.id)
	p.id = ""
	for n := range s.shards {
		s.unlock(n, p)
	}
}

func (s *simulation) kill(p *process) {
	s.expire(p)
	s.processes = slices.DeleteFunc(s.processes, func(x *process) bool { return x == p })
}

func (s *simulation) unlock(n int, p *process) {
	if s.locks[n] == p {
		delete(s.locks, n)
		delete(s.serving, n)
		s.dirty.add(n)
	}
}

// replaceCoordinator replaces the roster and the planner with ones that know only the stored state.
func (s *simulation) replaceCoordinator() {
	s.planner, s.roster = newPlanner(s.spec, s), roster{recoveredAt: s.roster.recoveredAt}
	l := s.roster.resolve(s.state, s.clock)
	l.restore(s.planner, s.state)
}

// step plans once and lets the instances work. It reports whether anything happened or remains to
// do.
func (s *simulation) step() (busy bool) {
	s.t.Helper()
	s.clock = s.clock.Add(10 * time.Millisecond)
	l := s.roster.resolve(s.state, s.clock)
	l.apply(s.planner)
	s.plan(s.clock)
	l.addProbes(s.planner)
	changes := s.takeChanges()
	s.checkLimits(changes, l.heirs)
	for _, at := range changes {
		busy = s.store(at) || busy
	}
	maps.Copy(s.state.Seats, l.seats)
	for id := range s.state.Seats {
		if s.instances[id] == nil {
			delete(s.state.Seats, id)
			delete(s.state.Assignments, id)
		}
	}
	for _, in := range s.sorted {
		if in.moves < 0 || in.moves > in.maxMoves {
			s.t.Fatalf("%s takes part in %d moves, want 0 to %d", in.id, in.moves, in.maxMoves)
		}
	}
	for _, p := range s.processes {
		if _, seated := s.state.Seats[p.id]; seated {
			busy = s.work(p) || busy
		}
	}
	return busy || s.reviewAll
}

// store stores an assignment, and reports whether it has changed.
func (s *simulation) store(at slot) (changed bool) {
	s.t.Helper()
	n, a := at.shard, s.assignment(at)
	if s.state.Assignments[at.id] == nil {
		s.state.Assignments[at.id] = make(map[int]Assignment)
	}
	stored, loaded := s.state.Assignments[at.id], s.Loaded(n, at.id)
	if a.Role == "" && loaded && !s.poisoned[n] {
		if holder := s.holder(n); !s.serving[n] || holder == at.id {
			s.t.Fatalf("%v was dropped while the shard had no other ready primary", at)
		}
		for _, c := range s.shards[n].copies {
			if c.absent && c.stateful && !c.surplus {
				s.t.Fatalf("%v was dropped while the shard depended on the absent instance %s", at, c.id)
			}
		}
		from, zones := s.instances[at.id], s.zonesOf(n)
		scalesDown := from.retiring && !slices.ContainsFunc(s.sorted,
			func(in *instance) bool { return !in.retiring && !zones[in.zone] })
		if len(zones) <= s.spec.Secondaries && !zones[from.zone] && !scalesDown {
			s.t.Fatalf("%v was dropped without a replacement, which leaves %d zones", at, len(zones))
		}
	}
	if a == stored[n] {
		return false
	}
	if a.Role == Primary && !loaded && stored[n].Role != Primary && s.served[n] {
		for id := range s.loadedBy(n) {
			if in := s.instances[id]; in.canLead() && s.shards[n].copyOn(in) != nil {
				s.t.Fatalf("%v became the primary without data, although %s has it", at, id)
			}
		}
	}
	if stored[n] = a; a.Role == "" {
		delete(stored, n)
	}
	s.writes++
	return true
}

// zonesOf returns the zones to which shard n is assigned.
func (s *simulation) zonesOf(n int) map[string]bool {
	zones := make(map[string]bool)
	for _, c := range s.shards[n].copies {
		zones[c.zone] = true
	}
	return zones
}

// work carries out some of a process's assignments, and reports whether it had any left to do.
func (s *simulation) work(p *process) (busy bool) {
	if probe := s.state.Seats[p.id].Probe; probe != "" && probe != p.Probed && !p.silent {
		p.Probed, busy = probe, true
		s.publish(p)
	}
	assigned := s.state.Assignments[p.id]
	for n := range s.shards {
		role := assigned[n].Role
		leads := role == Primary && !p.Unhealthy && p.loaded[n]
		var action func()
		switch {
		case !leads && s.locks[n] == p:
			action = func() { s.unlock(n, p) }
		case role == "" && p.loaded[n]:
			action = func() { p.loaded[n] = false }
		case role != "" && !p.loaded[n] && !p.cannotLoad:
			action = func() { p.loaded[n] = true; s.loads++ }
		case leads && s.locks[n] == nil:
			action = func() { s.locks[n] = p }
		case leads && s.locks[n] == p && !s.serving[n] && !p.cannotLead && !s.poisoned[n]:
			action = func() { s.serving[n], s.served[n] = true, true }
		default:
			continue
		}
		if busy = true; role == "" || s.rng.IntN(3) > 0 {
			action()
			s.dirty.add(n)
		}
	}
	return busy
}

// run lets at least the given time pass, and returns once nothing is left to do.
func (s *simulation) run(d time.Duration) {
	s.t.Helper()
	for end, steps := s.clock.Add(d), 0; ; steps++ {
		if steps > 20_000 {
			s.t.Fatal("the planner does not converge")
		} else if s.step() {
			continue
		} else if !s.clock.Before(end) {
			return
		}
		if s.clock = cmp.Or(s.reviewAt, end); s.clock.After(end) {
			s.clock = end
		}
	}
}

// settle waits until the primaries have been rebalanced.
func (s *simulation) settle() {
	s.t.Helper()
	s.run(2*arrivalDelay + 2*stableTime)
}

// checkPlacement requires balanced, ready primaries and fully replicated shards.
func (s *simulation) checkPlacement() {
	s.t.Helper()
	total, zones := 0, make(map[string]bool)
	for _, in := range s.sorted {
		if total += in.weight; in.weight > 0 {
			zones[in.zone] = true
		}
	}
	if total == 0 {
		return
	}
	primaries := make(map[string]int)
	for n, shard := range s.shards {
		primaries[s.holder(n)]++
		want := min(s.spec.Secondaries+1, len(zones))
		if shard.move != nil || !s.serving[n] || len(s.zonesOf(n)) != want ||
			len(slices.Collect(s.loadedBy(n))) != want {
			s.t.Fatalf("shard %d is %+v, want a ready primary and %d copies in different zones", n,
				shard, want)
		}
	}
	if slices.ContainsFunc(s.sorted,
		func(in *instance) bool { return in.maxCopies > 0 && len(in.held.list) > in.maxCopies }) {
		return // an instance that has returned above its limit can have a smaller share
	}
	for _, in := range s.sorted {
		share, got := len(s.shards)*in.weight, primaries[in.id]
		if got < share/total || got > (share+total-1)/total || in.draining() && len(in.held.list) > 0 {
			s.t.Fatalf("%s has weight %d of %d, %d primaries and %d copies",
				in.id, in.weight, total,
				got, len(in.held.list))
		}
	}
}

// startGroup starts instances in the given number of zones, and waits until they serve all shards.
func (s *simulation) startGroup(instances, zones int) {
	s.t.Helper()
	for i := range instances {
		zone := ""
		if zones > 0 {
			zone = fmt.Sprint("zone", i%zones)
		}
		s.start(fmt.Sprint("old", i), zone, 1)
	}
	s.settle()
	s.checkPlacement()
	s.loads, s.writes = 0, 0
}

func (s *simulation) anyProcess() *process { return s.processes[s.rng.IntN(len(s.processes))] }
