package faults

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// Step is one fault of a schedule.
type Step struct {
	At    time.Duration // start time, relative to the start of the schedule
	For   time.Duration // duration; cut short at the end of the schedule
	Fault Fault
}

// Schedule lists the faults to inject during one period of a test, with their times. All faults are
// healed at its end.
type Schedule struct {
	Length time.Duration
	Steps  []Step // sorted by At
}

// Options configures [Generate].
type Options struct {
	Length time.Duration // the length of the schedule; the default is 30s
	// Gap is the mean time between the starts of consecutive faults. The default is 4s.
	Gap time.Duration
	// Longest is the maximum duration of a fault. The default is 10s.
	Longest time.Duration
	// Make selects the next fault. The default is Any.
	Make func(*rand.Rand) Fault
}

// Generate returns a random schedule, which is determined by the state of r and the options. Faults
// may overlap.
func Generate(r *rand.Rand, o Options) Schedule {
	o.Length = cmp.Or(o.Length, 30*time.Second)
	o.Gap = cmp.Or(o.Gap, 4*time.Second)
	o.Longest = cmp.Or(o.Longest, 10*time.Second)
	if o.Make == nil {
		o.Make = Any
	}
	s := Schedule{Length: o.Length}
	for at := between(r, 0, o.Gap); at < o.Length; at += between(r, 0, 2*o.Gap) {
		s.Steps = append(s.Steps, Step{At: at, For: length(r, o.Longest), Fault: o.Make(r)})
	}
	slices.SortStableFunc(s.Steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return s
}

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

// length returns a random fault duration. It favors short ones, because faults that last about as
// long as an election find the most bugs.
func length(r *rand.Rand, longest time.Duration) time.Duration {
	d := time.Duration(float64(longest) * r.Float64() * r.Float64())
	return max(d, 5*time.Millisecond)
}

// Any returns a random network, process, disk or clock fault.
func Any(r *rand.Rand) Fault {
	target := []Who{Anyone, Leader, Follower}[r.IntN(3)]
	tail := simdisk.Tail(r.IntN(3))
	switch r.IntN(24) {
	case 0:
		return Partition{Shape: Symmetric}
	case 1:
		return Partition{Shape: OneWay, Who: target, Link: r.IntN(2) == 0}
	case 2:
		return Partition{Shape: Bridge, Who: target}
	case 3:
		return Partition{Shape: Isolate}
	case 4:
		return Partition{Shape: Deaf, Who: target, Link: r.IntN(2) == 0}
	case 5:
		low := between(r, 0, 100*time.Millisecond)
		return Delay{Low: low, High: low + between(r, time.Millisecond, 150*time.Millisecond),
			Link: r.IntN(2) == 0}
	case 6:
		return Loss{Share: 0.02 + 0.2*r.Float64()}
	case 7:
		return Duplicate{Share: r.Float64()}
	case 8:
		return Reset{Who: target}
	case 9, 10:
		return Kill{Who: target, Tail: tail}
	case 11:
		return Kill{Who: Leader, Tail: tail}
	case 12:
		return Kill{All: true, Tail: tail}
	case 13, 14:
		return Pause{Who: target}
	case 15:
		return DiskStall{Who: target}
	case 16:
		return DiskSlow{Who: target, By: between(r, time.Millisecond, 300*time.Millisecond)}
	case 17:
		if r.IntN(2) == 0 {
			return DiskFull{Who: target, Room: r.Int64N(4096)}
		}
		return DiskFail{Who: target, Writes: 1 + r.IntN(2), Any: r.IntN(2) == 0}
	case 18:
		return Handover{}
	case 19:
		return Stop{Who: target}
	case 20:
		return ClockJump{Who: target, By: between(r, -time.Hour, time.Hour)}
	case 21:
		return DiskSpoil{Who: target, Part: simdisk.NewestSnapshot}
	case 22:
		return DiskSpoil{Who: target, Part: simdisk.AnEntry}
	default:
		return ClockDrift{Who: target, Rate: r.Float64() - 0.5}
	}
}
