package coord

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func upTo(n int) (is []int) {
	for i := range n {
		is = append(is, i)
	}
	return is
}

// A fleet makes one cluster, and survives the loss of its voters, one after another.
func TestFleetOutlivesItsVoters(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	inFleet(t, 1, 3, func(t *testing.T, s *fleetSim) {
		begun := time.Now()
		s.each(upTo(10), s.start)
		s.rests(3)
		t.Logf("formed after %v", time.Since(begun))
		l := s.load(3, true)
		for range 5 {
			s.kill(s.voters()[0])
			s.rests(3)
		}
		l.check(t)
		s.oneCluster()
	})
}

// Each instance is stopped and started again, with its directory or a new one, while programs hold
// locks and write.
func TestFleetRolls(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for _, size := range []int{3, 7} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inFleet(t, uint64(size), 3, func(t *testing.T, s *fleetSim) {
				s.each(upTo(size), s.start)
				s.rests(3)
				l := s.load(3, true)
				for i := range size {
					s.stop(i)
					if i%2 == 0 {
						s.lose(i)
					}
					s.start(i)
					s.rests(3)
				}
				l.check(t)
				s.oneCluster()
			})
		})
	}
}

// A fleet shrinks to one instance and grows again; and stops as a whole, and goes on.
func TestFleetScales(t *testing.T) {
	t.Parallel()
	inFleet(t, 4, 3, func(t *testing.T, s *fleetSim) {
		s.each(upTo(6), s.start)
		s.rests(3)
		l := s.load(2, true)
		s.each([]int{5, 3}, s.stop)
		s.rests(3)
		for _, i := range []int{0, 4, 2} {
			s.stop(i)
			s.rests(min(3, len(s.running())))
		}
		s.each([]int{0, 2, 3, 4, 5}, s.start)
		s.rests(3)
		l.check(t)

		if _, err := s.node(1).Put(t.Context(), "/kept", []byte("1")); err != nil {
			t.Fatal(err)
		}
		s.each(upTo(6), s.stop)
		s.each(upTo(6), s.start)
		s.rests(3)
		if v, _, err := s.node(1).Get(t.Context(), "/kept"); err != nil || string(v) != "1" {
			t.Errorf("after a stop of all: %q, %v", v, err)
		}
		s.oneCluster()
	})
}

// Votes are spread over the zones: also after one was lost and has come back.
func TestFleetLosesAZone(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	inFleet(t, 5, 5, func(t *testing.T, s *fleetSim) {
		s.tune = func(i int, c *Config) { c.Zone = string('a' + rune(i%3)) }
		spread := func() bool {
			vs := s.voters()
			return len(vs) == 3 && vs[0]%3+vs[1]%3+vs[2]%3 == 3 && vs[0]%3 != vs[1]%3
		}
		s.each(upTo(9), s.start)
		s.rests(3)
		until(t, "each zone has a vote", spread)
		l := s.load(2, true)
		for zone := range 3 {
			lost := []int{zone, zone + 3, zone + 6}
			s.each(lost, s.kill)
			s.rests(3)
			if slices.ContainsFunc(s.voters(), func(i int) bool { return i%3 == zone }) {
				t.Errorf("zone %d is lost, and votes: %v", zone, s.voters())
			}
			s.each(lost, s.start)
			until(t, "each zone has a vote again", spread)
			s.rests(3)
		}
		l.check(t)
		s.oneCluster()
	})
}

// The votes have moved away from the seeds. When those start anew, all at once, they do not make
// another cluster.
func TestFleetKeepsToItsCluster(t *testing.T) {
	longtest.Require(t)
	inFleet(t, 8, 3, func(t *testing.T, s *fleetSim) {
		s.each(upTo(8), s.start)
		s.rests(3)
		for i := range 3 {
			s.kill(i)
			s.rests(3)
		}
		for range 3 {
			s.each(upTo(3), func(i int) {
				if s.node(i) != nil {
					s.kill(i)
				}
				s.lose(i)
				s.start(i)
			})
			<-time.After(2 * fleet.BootstrapDelay)
			s.rests(3)
			s.oneCluster()
		}
	})
}

// In a cut, the majority replaces the voters on the other side. They come back as agents.
func TestFleetIsCut(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	inFleet(t, 6, 3, func(t *testing.T, s *fleetSim) {
		s.each(upTo(8), s.start)
		s.rests(3)
		l := s.load(2, false)
		for round := range 3 {
			vs := s.voters()
			alone := []int{vs[round]}
			for _, i := range s.running() {
				if !slices.Contains(vs, i) && len(alone) < 3 {
					alone = append(alone, i)
				}
			}
			var here, there []string
			for _, i := range s.running() {
				if slices.Contains(alone, i) {
					here = append(here, fleetHost(i))
				} else {
					there = append(there, fleetHost(i))
				}
			}
			s.net.Partition(here, there)
			<-time.After(20 * time.Second)
			s.net.Heal()
			s.rests(3)
			if slices.Contains(s.voters(), alone[0]) {
				t.Errorf("%d still votes: %v", alone[0], s.voters())
			}
		}
		l.check(t)
		s.oneCluster()
	})
}

// However instances start, die and lose sight of each other, they make one cluster.
func TestFleetFormsOneCluster(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			inFleet(t, seed, 2+r.IntN(4), func(t *testing.T, s *fleetSim) {
				size := len(s.join) + r.IntN(3)
				delays := make([]time.Duration, size)
				for i := range delays {
					delays[i] = time.Duration(r.Int64N(int64(4 * time.Second)))
				}
				victims := r.Perm(len(s.join))[:(len(s.join)-1)/2]
				at := time.Duration(r.Int64N(int64(6 * time.Second)))
				cut := r.IntN(2) == 0
				s.each(upTo(size+1), func(i int) {
					if i < size {
						<-time.After(delays[i])
						s.start(i)
						return
					}
					<-time.After(4*time.Second + at/3)
					if cut {
						s.net.Partition([]string{fleetHost(0)}, []string{fleetHost(1)})
					}
					for _, v := range victims {
						s.kill(v)
					}
				})
				<-time.After(5 * time.Second)
				s.net.Heal()
				s.each(victims, s.start)
				s.rests(min(3, size))
				s.oneCluster()
			})
		})
	}
}
