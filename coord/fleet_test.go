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

// A fleet forms one cluster and survives the crashes of its voters, one at a time.
func TestFleetReplacesCrashedVoters(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withFleet(t, 1, 3, func(t *testing.T, s *testFleet) {
		began := time.Now()
		s.each(upTo(10), s.start)
		s.awaitVoters(3)
		t.Logf("formed after %v", time.Since(began))
		l := s.load(3, true)
		for range 5 {
			s.kill(s.voters()[0])
			s.awaitVoters(3)
		}
		l.check(t)
		s.expectOneCluster()
	})
}

// Each instance restarts, half of them with an empty directory, while clients lock and write.
func TestFleetSurvivesRollingRestart(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for _, size := range []int{3, 7} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withFleet(t, uint64(size), 3, func(t *testing.T, s *testFleet) {
				s.each(upTo(size), s.start)
				s.awaitVoters(3)
				l := s.load(3, true)
				for i := range size {
					s.stop(i)
					if i%2 == 0 {
						s.wipe(i)
					}
					s.start(i)
					s.awaitVoters(3)
				}
				l.check(t)
				s.expectOneCluster()
			})
		})
	}
}

// A fleet shrinks to one instance, grows again, and then restarts as a whole.
func TestFleetScalesDownAndUp(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	withFleet(t, 4, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(6), s.start)
		s.awaitVoters(3)
		l := s.load(2, true)
		s.each([]int{5, 3}, s.stop)
		s.awaitVoters(3)
		for _, i := range []int{0, 4, 2} {
			s.stop(i)
			s.awaitVoters(min(3, len(s.running())))
		}
		s.each([]int{0, 2, 3, 4, 5}, s.start)
		s.awaitVoters(3)
		l.check(t)

		if _, err := s.node(1).Put(t.Context(), "/kept", []byte("1")); err != nil {
			t.Fatal(err)
		}
		s.each(upTo(6), s.stop)
		s.each(upTo(6), s.start)
		s.awaitVoters(3)
		if v, _, err := s.node(1).Get(t.Context(), "/kept"); err != nil || string(v) != "1" {
			t.Errorf("Get(/kept) after a full restart = %q, %v, want 1", v, err)
		}
		s.expectOneCluster()
	})
}

func TestFleetSpreadsVotersAcrossZonesAfterOutage(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withFleet(t, 5, 5, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) { c.Zone = string('a' + rune(i%3)) }
		spread := func() bool {
			vs := s.voters()
			return len(vs) == 3 && vs[0]%3+vs[1]%3+vs[2]%3 == 3 && vs[0]%3 != vs[1]%3
		}
		s.each(upTo(9), s.start)
		s.awaitVoters(3)
		until(t, "each zone has a vote", spread)
		l := s.load(2, true)
		for zone := range 3 {
			lost := []int{zone, zone + 3, zone + 6}
			s.each(lost, s.kill)
			s.awaitVoters(3)
			if slices.ContainsFunc(s.voters(), func(i int) bool { return i%3 == zone }) {
				t.Errorf("zone %d is down, but still has a voter in %v", zone, s.voters())
			}
			s.each(lost, s.start)
			until(t, "each zone has a vote again", spread)
			s.awaitVoters(3)
		}
		l.check(t)
		s.expectOneCluster()
	})
}

// All seeds lose their votes and then restart together with empty directories. They must not
// bootstrap a second cluster.
func TestFleetWipedSeedsRejoinExistingCluster(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withFleet(t, 8, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(8), s.start)
		s.awaitVoters(3)
		for i := range 3 {
			s.kill(i)
			s.awaitVoters(3)
		}
		for range 3 {
			s.each(upTo(3), func(i int) {
				if s.node(i) != nil {
					s.kill(i)
				}
				s.wipe(i)
				s.start(i)
			})
			<-time.After(2 * fleet.BootstrapDelay)
			s.awaitVoters(3)
			s.expectOneCluster()
		}
	})
}

// The majority replaces the voters in the minority, which return as agents after healing.
func TestFleetReplacesPartitionedVoters(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withFleet(t, 6, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(8), s.start)
		s.awaitVoters(3)
		l := s.load(2, false)
		for round := range 3 {
			vs := s.voters()
			isolated := []int{vs[round]}
			for _, i := range s.running() {
				if !slices.Contains(vs, i) && len(isolated) < 3 {
					isolated = append(isolated, i)
				}
			}
			var here, there []string
			for _, i := range s.running() {
				if slices.Contains(isolated, i) {
					here = append(here, fleetHost(i))
				} else {
					there = append(there, fleetHost(i))
				}
			}
			s.net.Partition(here, there)
			<-time.After(20 * time.Second)
			s.net.Heal()
			s.awaitVoters(3)
			if slices.Contains(s.voters(), isolated[0]) {
				t.Errorf("partitioned instance %d is still among the voters %v, want it replaced",
					isolated[0], s.voters())
			}
		}
		l.check(t)
		s.expectOneCluster()
	})
}

// Instances form exactly one cluster despite random start times, crashes and partitions.
func TestFleetFormsOneCluster(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			withFleet(t, seed, 2+r.IntN(4), func(t *testing.T, s *testFleet) {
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
				s.awaitVoters(min(3, size))
				s.expectOneCluster()
			})
		})
	}
}
