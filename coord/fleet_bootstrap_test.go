package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// nameSeeds replaces the seeds' addresses in Join with the names api-0, api-1 and so on.
func (s *testFleet) nameSeeds(env *fleetEnv) {
	for i := range s.join {
		s.join[i] = fmt.Sprintf("api-%d:7400", i)
		env.publish(fmt.Sprint("api-", i), i)
	}
}

// requireNoBootstrap starts the instances and checks that none of them forms a cluster.
func (s *testFleet) requireNoBootstrap(instances ...int) {
	s.t.Helper()
	s.each(instances, s.start)
	<-time.After(20 * time.Second)
	for _, i := range instances {
		if m := s.node(i).member(); m != nil && !m.strong.Untouched() {
			s.t.Fatalf("instance %d has bootstrapped a cluster", i)
		}
	}
}

func TestFleetWipedSeedsRejoinDespiteDNSFailure(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, hang := range []bool{false, true} {
		withFleet(t, 1, 3, func(t *testing.T, s *testFleet) {
			env := s.withEnv(nil)
			s.nameSeeds(env)
			s.boot(6)
			if env.records.Delete("api-2"); hang {
				env.records.Store("api-2", []string(nil))
			}
			s.stopStaggered(upTo(3), 3*time.Second)
			s.each(upTo(2), s.wipe)
			s.each(upTo(2), s.start)
			s.requireValue(t, "yes")
		})
	}
}

func TestFleetBootstrapWaitsForAllSeedNames(t *testing.T) {
	t.Parallel()
	withFleet(t, 2, 3, func(t *testing.T, s *testFleet) {
		env := s.withEnv(nil)
		s.nameSeeds(env)
		env.records.Delete("api-2")
		s.requireNoBootstrap(0, 1)
		err := s.node(0).ReadyErr()
		if err == nil || !strings.Contains(err.Error(), "resolve api-2") {
			t.Errorf("ReadyErr = %v, want the unresolved name", err)
		}
		env.publish("api-2", 2)
		s.start(2)
		s.awaitVoters(3)
	})
}

func TestFleetBootstrapWaitsForEveryJoinAddress(t *testing.T) {
	t.Parallel()
	withFleet(t, 8, 3, func(t *testing.T, s *testFleet) {
		var logs logBuffer
		s.tune = func(i int, c *Config) {
			if i == 0 {
				c.Logger = logs.logger()
			}
		}
		s.requireNoBootstrap(0, 1)
		silent := "Join address " + s.join[2]
		if err := s.node(0).ReadyErr(); err == nil || !strings.Contains(err.Error(), silent) {
			t.Errorf("ReadyErr = %v, want %q", err, silent)
		}
		if n := logs.lines("WARN", silent); n != 1 {
			t.Errorf("warnings with %q = %d, want 1", silent, n)
		}
		s.start(2)
		s.awaitVoters(3)
	})
}

func TestFleetBootstrapCountsAliasesOnce(t *testing.T) {
	t.Parallel()
	withFleet(t, 9, 2, func(t *testing.T, s *testFleet) {
		env := s.withEnv(nil)
		s.join = append(s.join, "a:7400", "b:7400", "c:7400")
		env.publish("a", 0)
		env.publish("b", 0)
		env.records.Store("c", []string{"fd00::2", fleetHost(1)})
		s.boot(2)
	})
}

func TestFleetBootstrapsWithoutReachingOwnAddress(t *testing.T) {
	t.Parallel()
	withFleet(t, 10, 3, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) {
			if i == 2 {
				c.Network = noHairpinNetwork{c.Network, c.Bind}
			}
		}
		s.boot(3)
	})
}

// noHairpinNetwork cannot dial the address at which other hosts reach this one, as behind a NAT.
type noHairpinNetwork struct {
	peernet.Network
	own string
}

func (n noHairpinNetwork) SimulatedFiles() atomicfile.FS { return simhook.Files(n.Network) }

func (n noHairpinNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == n.own {
		return nil, errors.New("no route to host")
	}
	return n.Network.Dial(ctx, addr)
}

// Only one instance knows of a silent address, as if DNS had given it a later response.
func TestFleetBootstrapNeedsEverySeedToAgree(t *testing.T) {
	t.Parallel()
	withFleet(t, 11, 3, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) {
			if i == 2 {
				c.Join = append(slices.Clone(c.Join), fleetHost(3)+":7400")
			}
		}
		s.requireNoBootstrap(upTo(3)...)
		want := s.join[2] + " did not agree"
		if err := s.node(0).ReadyErr(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ReadyErr = %v, want %q", err, want)
		}
		s.start(3)
		s.awaitVoters(3)
	})
}

// A member with Role Replica cannot create a cluster, but its address responds and is empty.
func TestFleetBootstrapsIfSeedIsEmptyMember(t *testing.T) {
	t.Parallel()
	withFleet(t, 12, 2, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) {
			if i == 1 {
				c.Role = Replica
			}
		}
		s.each(upTo(2), s.start)
		ready(t, s.node(0))
	})
}

func TestFleetScaleUpDuringOutageDoesNotBootstrap(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for name, c := range map[string]struct{ down, listInstances, added []int }{
		"old instances listed":         {upTo(3), upTo(5), []int{3, 4}},
		"new instances are a majority": {upTo(3), upTo(7), []int{3, 4, 5, 6}},
		"partial DNS response":         {upTo(3), []int{3, 4}, []int{3, 4}},
		"unlisted survivor":            {upTo(2), []int{3, 4, 5}, []int{3, 4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 3, 0, func(t *testing.T, s *testFleet) {
				env := s.withEnv(func(c *Config) {
					c.Join, c.BootstrapExpect = []string{"api:7400"}, 3
				})
				env.publish("api", upTo(3)...)
				s.boot(3)
				s.each(c.down, s.kill)
				env.publish("api", c.listInstances...)
				s.requireNoBootstrap(c.added...)
				s.each(c.down, s.start)
				s.requireValue(t, "yes")
			})
		})
	}
}

func TestFleetDemotedFoundersDoNotBootstrapAgain(t *testing.T) {
	t.Parallel()
	for _, legacy := range longtest.PickQuick([]bool{false}, []bool{false, true}) {
		withFleet(t, 4, 3, func(t *testing.T, s *testFleet) {
			s.boot(3)
			s.stopStaggered(upTo(3), 10*time.Second) // instance 2 keeps the only vote
			for i := 0; legacy && i < 2; i++ {       // release 0.2.0 did not write these fields
				d, err := fleet.OpenDir(atomicfile.FS{}, filepath.Join(s.disks, fmt.Sprint(i, "-0")), "")
				if err != nil {
					t.Fatal(err)
				}
				d.Update(func(s *fleet.State) bool {
					s.Cluster, s.Members = "", nil
					return true
				})
				d.Close()
			}
			s.requireNoBootstrap(0, 1)
			s.start(2)
			s.requireValue(t, "yes")
		})
	}
}

func TestFleetWithWipedMemberDirectoriesDoesNotBootstrap(t *testing.T) {
	t.Parallel()
	withFleet(t, 5, 3, func(t *testing.T, s *testFleet) {
		s.each(s.boot(3), s.kill)
		for i := range 2 {
			os.RemoveAll(filepath.Join(s.disks, fmt.Sprint(i, "-0"), fleet.MemberDir))
		}
		s.requireNoBootstrap(0, 1)
	})
}

func TestFleetWipedInstanceWithoutJoinRejoins(t *testing.T) {
	t.Parallel()
	withFleet(t, 6, 1, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) {
			if i == 0 {
				c.Join = nil
			}
		}
		s.boot(3)
		s.kill(0)
		s.wipe(0)
		<-time.After(10 * time.Second)
		s.net.Freeze(fleetHost(1)) // delays the first contact
		s.net.Freeze(fleetHost(2))
		s.start(0)
		<-time.After(time.Second)
		s.net.Thaw(fleetHost(1))
		s.net.Thaw(fleetHost(2))
		s.requireValue(t, "yes")
	})
}

// One Join address belongs to a member with Role Voter. The instances with Role Auto must not form
// a second cluster beside it.
func TestFleetDoesNotBootstrapIfSeedIsMember(t *testing.T) {
	t.Parallel()
	withFleet(t, 7, 3, func(t *testing.T, s *testFleet) {
		s.tune = func(i int, c *Config) {
			if i == 0 {
				c.Role, c.Join = Voter, []string{c.Bind}
			}
		}
		s.start(0)
		s.requireNoBootstrap(1, 2)
	})
}
