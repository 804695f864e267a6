package soak

import (
	"errors"
	"math"
	"testing"
	"time"
)

// sampled returns the summary of a function of minutes, sampled every ten seconds for an hour.
func sampled(f func(minute float64) float64) summary {
	var points []point
	for at := time.Duration(0); at <= time.Hour; at += 10 * time.Second {
		points = append(points, point{at, f(at.Minutes())})
	}
	return summarize(points, time.Hour)
}

func sawtooth(minute float64) float64 { return 1000 * math.Mod(minute, 7) }

func TestGrowthVerdictSeparatesLeaksFromBoundedUse(t *testing.T) {
	const allowed = 100 // over the 27 minutes between the first and the last floor
	for _, c := range []struct {
		name  string
		f     func(minute float64) float64
		leaks bool
	}{
		{"constant", func(float64) float64 { return 500 }, false},
		{"sawtooth", sawtooth, false},
		{"plateau after the warm-up", func(m float64) float64 { return 1000 * min(m, 20) }, false},
		{"one step", func(m float64) float64 { return 1000 * math.Floor(m/31) }, false},
		{"one step and a drift", func(m float64) float64 { return 1000*math.Floor(m/31) + 2*m }, false},
		{"growing spikes", func(m float64) float64 { return 100 * m * float64(int(m)%2) }, false},
		{"retention within its allowance", func(m float64) float64 { return 3 * m }, false},
		{"shrinking", func(m float64) float64 { return 1000 - 10*m }, false},
		{"slow leak", func(m float64) float64 { return 1e6 + 4*m }, true},
		{"slow leak below a sawtooth", func(m float64) float64 { return sawtooth(m) + 4*m }, true},
		{"leak at each restart", func(m float64) float64 { return 30 * math.Floor(m/6) }, true},
		{"leak that starts late", func(m float64) float64 { return 10 * max(0, m-30) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := sampled(c.f)
			if err := s.checkSampled(); err != nil {
				t.Fatal(err)
			}
			if err := s.checkGrowth(allowed); (err != nil) != c.leaks {
				t.Errorf("checkGrowth with floors %v = %v, want an error: %t", s.floors, err, c.leaks)
			}
		})
	}
}

func TestPeakVerdictLimitsTheHeightOfASawtooth(t *testing.T) {
	s := sampled(sawtooth)
	if err := s.checkPeak(7000); err != nil {
		t.Errorf("checkPeak(7000) = %v, want nil", err)
	}
	if s.checkPeak(6000) == nil {
		t.Errorf("checkPeak(6000) with a peak of %v = nil, want an error", s.peak)
	}
}

func TestSeriesThatEndsEarlyHasNoVerdict(t *testing.T) {
	s := summarize([]point{{25 * time.Minute, 1}, {40 * time.Minute, 1}}, time.Hour)
	if err := s.checkSampled(); !errors.Is(err, errNoSamples) {
		t.Errorf("checkSampled = %v, want %v", err, errNoSamples)
	}
}

func TestProgressVerdictDetectsStalledWorkloads(t *testing.T) {
	for _, c := range []struct {
		name    string
		fails   func(minute int) bool
		stalled bool
	}{
		{"no failures", func(int) bool { return false }, false},
		{"failures during restarts", func(m int) bool { return m%10 == 0 }, false},
		{"no success", func(int) bool { return true }, true},
		{"stall at the start", func(m int) bool { return m < 7 }, true},
		{"stall in the middle", func(m int) bool { return m > 30 && m < 37 }, true},
		{"stall at the end", func(m int) bool { return m > 53 }, true},
		{"every other round fails", func(m int) bool { return m%2 == 0 }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var p progress
			for minute := range 60 {
				var err error
				if c.fails(minute) {
					err = errors.New("the round failed")
				}
				p.record(time.Duration(minute)*time.Minute, err)
			}
			if err := p.check(time.Hour, 5*time.Minute); (err != nil) != c.stalled {
				t.Errorf("check = %v, want an error: %t", err, c.stalled)
			}
		})
	}
}
