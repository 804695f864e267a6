package outlier_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/internal/outlier"
)

// Stalls last from stallStart to stallEnd. Calls count from one deadline after stallEnd.
const (
	stallStart = time.Second
	stallEnd   = 3 * time.Second
)

// scenario is a service, its load and its faults. A fault affects the first instances.
type scenario struct {
	instances int
	local     int // the first instances are in the callers' zone
	heavy     int // the first instances have five times the weight and speed
	balance   discovery.Balance

	rate     int           // calls per second, from all callers together
	loops    int           // instead of a rate: the number of calls that are always in flight
	deadline time.Duration // 500 ms by default
	latency  time.Duration // if zero, an instance serves one call at a time, in 20 ms
	lost     float64       // the fraction of calls that get no response at any instance

	stalled     int  // instances that lose the calls that arrive during the stall
	partitioned bool // the stall affects connecting
	silent      int  // instances that never respond after stallStart
	dead        int  // instances to which connecting times out after stallStart
	late        int  // instances that register when the counting starts
}

type result uint8

const (
	answered result = iota
	unanswered
	unconnected
)

// caller chooses the instance for a call, and returns a function that records the result.
type caller func(*discovery.Set) (*discovery.Instance, func(result))

func newTrackingCaller() caller {
	tracker := new(outlier.Tracker)
	return func(set *discovery.Set) (*discovery.Instance, func(result)) {
		i, attempt := outlier.Pick(tracker, set, func(i *discovery.Instance) outlier.Endpoint {
			return outlier.Endpoint{Addr: i.ID, Weight: i.Weight, Zone: i.Zone}
		}, func(*discovery.Instance) bool { return true }, false)
		return i, func(r result) {
			switch r {
			case answered:
				attempt.Responded()
			case unanswered:
				attempt.Unanswered(context.Background(), os.ErrDeadlineExceeded)
			case unconnected:
				attempt.FailedToConnect(context.Background(), os.ErrDeadlineExceeded)
			}
		}
	}
}

// simulation runs a scenario in one goroutine, on fake time.
type simulation struct {
	scenario
	random    *rand.Rand
	now       time.Duration
	events    []event         // by time
	busyUntil []time.Duration // by instance
}

type event struct {
	at  time.Duration
	run func()
}

func (s *simulation) schedule(at time.Duration, run func()) {
	n := sort.Search(len(s.events), func(n int) bool { return s.events[n].at > at })
	s.events = slices.Insert(s.events, n, event{at, run})
}

func (s *simulation) weight(n int) float64 {
	if n < s.heavy {
		return 5
	}
	return 1
}

// newSet returns the instances from the given one onwards.
func (s *simulation) newSet(from int) *discovery.Set {
	var all []discovery.Instance
	for n := from; n < s.instances; n++ {
		i := discovery.Instance{ID: fmt.Sprintf("%03d", n), Addr: "host:1", Weight: s.weight(n),
			Load: float64(n%2) / 10}
		if s.local > 0 {
			i.Zone = strconv.Itoa(n / s.local)
		}
		all = append(all, i)
	}
	return discovery.NewSet(all, discovery.PickBy(s.balance), discovery.InZone("0"))
}

// serve returns how and when a call ends that is sent to instance n now.
func (s *simulation) serve(n int) (result, time.Duration) {
	deadline := s.now + s.deadline
	faulty := s.now >= stallStart
	stalled := faulty && s.now < stallEnd && n < s.stalled
	switch {
	case faulty && n < s.dead, stalled && s.partitioned:
		return unconnected, deadline
	case faulty && n < s.silent, stalled, s.random.Float64() < s.lost:
		return unanswered, deadline
	case s.latency > 0:
		return answered, s.now + s.latency
	}
	end := max(s.now, s.busyUntil[n]) + 20*time.Millisecond/time.Duration(s.weight(n))
	s.busyUntil[n] = min(end, deadline)
	if end > deadline {
		return unanswered, deadline
	}
	return answered, end
}

// score describes the calls that count.
type score struct {
	failed float64 // percent
	peak   float64 // the busiest instance's calls, as a multiple of its share without faults
}

func (s score) String() string { return fmt.Sprintf("%3.0f%% %4.1fx", s.failed, s.peak) }

func simulate(c scenario, callers int, newCaller func() caller) score {
	s := &simulation{scenario: c, random: rand.New(rand.NewPCG(1, 2)),
		busyUntil: make([]time.Duration, c.instances)}
	s.deadline = cmp.Or(s.deadline, 500*time.Millisecond)
	from := stallEnd + s.deadline
	to := from + max(7*time.Second, s.deadline) // before the ejections of a stall expire
	if s.stalled == 0 && s.late == 0 {
		to += 15 * time.Second // include trial calls
	}

	var total, failed float64
	counts := make([]float64, s.instances)
	calls := make([]func(), callers)
	for k := range calls {
		pick, set := newCaller(), s.newSet(s.late)
		s.schedule(from, func() { set = s.newSet(0) })
		calls[k] = func() {
			i, done := pick(set)
			n, _ := strconv.Atoi(i.ID)
			r, end := s.serve(n)
			if s.now >= from {
				total++
				counts[n] += 1 / s.weight(n)
				if r != answered {
					failed++
				}
			}
			s.schedule(end, func() {
				done(r)
				if s.loops > 0 {
					calls[k]()
				}
			})
		}
	}

	var arrive func()
	arrive = func() {
		calls[s.random.IntN(callers)]()
		s.schedule(s.now+time.Duration(s.random.ExpFloat64()*float64(time.Second))/
			time.Duration(s.rate), arrive)
	}
	if s.rate > 0 {
		arrive()
	}
	for n := range s.loops {
		start := s.random.Float64() * s.lost * float64(s.deadline) // long polls are staggered
		s.schedule(time.Duration(start), calls[n%callers])
	}
	for s.now < to {
		next := s.events[0]
		s.events = s.events[1:]
		time.Sleep(next.at - s.now)
		s.now = next.at
		next.run()
	}

	var weights float64
	for n := range cmp.Or(s.local, s.instances) {
		weights += s.weight(n)
	}
	return score{failed: 100 * failed / total, peak: slices.Max(counts) * weights / total}
}
