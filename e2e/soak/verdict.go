package soak

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// point is one sample of a resource.
type point struct {
	at    time.Duration // since the start of the load
	value float64
}

// summary describes the samples of one resource. The time after the warm-up is divided into three
// windows. Most resources follow a sawtooth, and a busy machine adds spikes, so a window is
// represented by its floor: the lowest sample. A leak raises even the floor.
type summary struct {
	first, last, peak float64
	floors            [3]float64 // +Inf if the window has no sample
}

// warmUp returns the part of a run in which resources may grow.
func warmUp(run time.Duration) time.Duration { return run / 3 }

// window returns the length of each of the three windows that follow the warm-up.
func window(run time.Duration) time.Duration { return (run - warmUp(run)) / 3 }

func summarize(points []point, run time.Duration) summary {
	s := summary{floors: [3]float64{math.Inf(1), math.Inf(1), math.Inf(1)}}
	for i, p := range points {
		if i == 0 {
			s.first = p.value
		}
		s.last, s.peak = p.value, max(s.peak, p.value)
		if p.at >= warmUp(run) {
			w := min(2, (p.at-warmUp(run))/window(run))
			s.floors[w] = min(s.floors[w], p.value)
		}
	}
	return s
}

var errNoSamples = errors.New("a window has no samples")

// checkSampled returns an error if the samples are too few for a verdict.
func (s summary) checkSampled() error {
	if math.IsInf(max(s.floors[0], s.floors[1], s.floors[2]), 1) {
		return errNoSamples
	}
	return nil
}

// checkGrowth returns an error if the floor keeps rising, by more than allowed in total. Each step
// must contribute a sixth of the rise, because a single step is not a trend: a member needs more
// goroutines once it becomes the leader.
func (s summary) checkGrowth(allowed float64) error {
	f := s.floors
	if rise := f[2] - f[0]; rise > allowed && min(f[1]-f[0], f[2]-f[1]) > rise/6 {
		return fmt.Errorf("the floor rose from %.0f to %.0f and then to %.0f, want at most %+.0f in total",
			f[0], f[1], f[2], allowed)
	}
	return nil
}

// checkPeak returns an error if a sample exceeds the limit. It suits a sawtooth of a known height,
// whose period may be longer than a window.
func (s summary) checkPeak(limit float64) error {
	if s.peak > limit {
		return fmt.Errorf("the peak is %.0f, want at most %.0f", s.peak, limit)
	}
	return nil
}

// progress records the rounds of a workload.
type progress struct {
	succeeded, failed int
	lastSuccess       time.Duration // since the start of the load
	longestGap        time.Duration // between successes
}

func (p *progress) record(at time.Duration, err error) {
	if err != nil {
		p.failed++
		return
	}
	p.succeeded++
	p.longestGap, p.lastSuccess = p.longestStall(at), at
}

// longestStall returns the longest time without a success in a run of the given length.
func (p *progress) longestStall(run time.Duration) time.Duration {
	return max(p.longestGap, run-p.lastSuccess)
}

// check returns an error if the workload has stalled, or has failed more often than restarts
// explain. Constant resources would then prove nothing.
func (p *progress) check(run, maxStall time.Duration) error {
	const excusedFailures = 3 // for workloads with few rounds
	rounds := p.succeeded + p.failed
	switch {
	case p.succeeded == 0:
		return fmt.Errorf("none of %d rounds succeeded", rounds)
	case p.longestStall(run) > maxStall:
		return fmt.Errorf("no round succeeded for %v, want at most %v", p.longestStall(run), maxStall)
	case p.failed > excusedFailures+rounds/5:
		return fmt.Errorf("%d of %d rounds failed, want at most a fifth", p.failed, rounds)
	}
	return nil
}
