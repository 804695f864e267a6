package coord

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

var (
	scalingSeed  = flag.Uint64("scaling.seed", 1, "first seed of TestFleetRandomScaling")
	scalingSeeds = flag.Uint64("scaling.seeds", 1, "number of seeds of TestFleetRandomScaling")
)

// TestFleetRandomScaling runs random schedules of scaling, crashes, wiped directories and DNS
// failures. Crashes are limited to a minority of the voters, so every shutdown must succeed, and
// after each round all instances must read the last acknowledged write.
func TestFleetRandomScaling(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := *scalingSeed; seed < *scalingSeed+*scalingSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFleet(t, seed, 3, func(t *testing.T, s *testFleet) {
				s.net.SetDistances(nemesis.NewTiming(seed).Link)
				x := &scalingSchedule{testFleet: s, rand: rand.New(rand.NewPCG(seed, 38))}
				voters := []int{1, 3, 3, 5}[x.rand.IntN(4)]
				x.env = s.withEnv(func(c *Config) {
					c.Voters, c.ReplaceAfter = voters, 10*time.Second
				})
				s.nameSeeds(x.env)
				s.boot(3 + x.rand.IntN(scalingHosts-2))
				for round := 0; round < 6 && !t.Failed(); round++ {
					value := fmt.Sprint("round ", round)
					n := s.node(s.running()[0])
					if _, err := n.Put(t.Context(), "/kept", []byte(value)); err != nil {
						t.Fatal(err)
					}
					x.runRound()
					s.requireValue(t, value)
					s.awaitVoters(min(voters, len(s.running())))
				}
			})
		})
	}
}

const scalingHosts = 8

type scalingSchedule struct {
	*testFleet
	rand *rand.Rand
	env  *fleetEnv
}

// runRound performs one random operation while a random subset of the seeds' names is broken.
func (x *scalingSchedule) runRound() {
	for i := range x.join {
		switch name := fmt.Sprint("api-", i); x.rand.IntN(8) {
		case 0:
			x.env.records.Delete(name)
		case 1:
			x.env.records.Store(name, []string(nil))
		case 2:
			x.env.publish(name)
		}
	}
	defer x.nameSeeds(x.env)
	running := x.running()
	x.rand.Shuffle(len(running), func(a, b int) { running[a], running[b] = running[b], running[a] })
	gap := time.Duration(x.rand.IntN(1<<x.rand.IntN(12))) * time.Millisecond
	switch op := x.rand.IntN(6); {
	case op == 0:
		x.t.Logf("restart %v, %v apart; voters %v", running, gap, x.voters())
		<-time.After(20 * time.Second) // crashed instances are no longer reported as missing
		x.stopStaggered(running, gap)
		x.each(x.withSeed(running), x.start)
	case op == 1 && len(running) > 1:
		x.t.Logf("scale up while %v are down; voters %v", running[1:], x.voters())
		added := x.pickStopped()
		x.each(running[1:], x.kill)
		x.each(added, x.start)
		<-time.After(10 * time.Second)
		x.each(running[1:], x.start)
	case len(running) < 3:
		x.each(x.pickStopped(), x.start)
		<-time.After(10 * time.Second)
	default:
		stop := running[:1+x.rand.IntN(len(running)-1)]
		if len(stop) > 1 && len(x.voters()) >= 3 && x.rand.IntN(2) == 0 &&
			!x.wouldKeepVote(stop, len(running)-len(stop)) {
			x.t.Logf("crash %d; voters %v", stop[0], x.voters())
			x.kill(stop[0])
			stop = stop[1:]
		}
		x.t.Logf("stop %v of %v, %v apart; voters %v", stop, running, gap, x.voters())
		x.stopStaggered(stop, gap)
	}
}

// wouldKeepVote reports whether stop[0] would remain a voter if it crashed while the rest of stop
// shut down. A failed voter is kept if no survivor can replace it and no other voter is leaving.
func (x *scalingSchedule) wouldKeepVote(stop []int, survivors int) bool {
	voters := x.voters()
	votes := func(i int) bool { return slices.Contains(voters, i) }
	return votes(stop[0]) && survivors < len(voters) && !slices.ContainsFunc(stop[1:], votes)
}

// pickStopped selects stopped instances to start, and wipes some of their directories.
func (x *scalingSchedule) pickStopped() (added []int) {
	for i := range scalingHosts {
		if x.node(i) == nil && x.rand.IntN(4) > 0 {
			added = append(added, i)
			if x.rand.IntN(2) == 0 {
				x.t.Logf("wipe %d", i)
				x.wipe(i)
			}
		}
	}
	x.t.Logf("start %v", x.withSeed(added))
	return x.withSeed(added)
}

// withSeed adds instance 0 unless it is running: starting instances find the fleet through a seed.
func (x *scalingSchedule) withSeed(instances []int) []int {
	if x.node(0) != nil || slices.Contains(instances, 0) {
		return instances
	}
	return append([]int{0}, instances...)
}
