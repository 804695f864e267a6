//go:build integration || long

package coord

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers/strong"
)

// fleetName is the DNS name under which a deployment lists its instances.
const fleetName = "fleet.test"

// deployment runs a testFleet as an orchestrator would: each new instance has a new address and an
// empty directory, and fleetName lists those that have not been deleted.
type deployment struct {
	*testFleet
	env  *fleetEnv
	next int // the index of the next new instance

	fullDisks sync.Map // indexes of the instances whose disks are full
}

// newDeployment boots size instances, and also returns the result of boot. tune may be nil.
func newDeployment(s *testFleet, size int, tune func(i int, c *Config)) (*deployment, []int) {
	d := &deployment{testFleet: s, env: s.withEnv(nil), next: size}
	s.join = []string{fleetName + ":7400"}
	useEnv := s.tune
	s.tune = func(i int, c *Config) {
		useEnv(i, c)
		c.BootstrapExpect = size
		c.strongParts = func(c *strong.Config) {
			c.Space = func() (free, total uint64, err error) {
				if _, full := d.fullDisks.Load(i); full {
					return 20 << 20, 1 << 30, nil
				}
				return 1 << 29, 1 << 30, nil
			}
		}
		if tune != nil {
			tune(i, c)
		}
	}
	d.env.publish(fleetName, upTo(size)...)
	return d, s.boot(size)
}

// add starts a new instance and returns its index.
func (d *deployment) add() int {
	i := d.next
	d.next++
	d.env.publish(fleetName, append(d.running(), i)...)
	d.start(i)
	return i
}

// discard crashes an instance, and removes it from DNS.
func (d *deployment) discard(i int) {
	d.kill(i)
	d.env.publish(fleetName, d.running()...)
}

// awaitDeployed waits until the instances pass Node.DeployErr.
func (d *deployment) awaitDeployed(instances ...int) {
	d.t.Helper()
	for _, i := range instances {
		until(d.t, fmt.Sprintf("instance %d passes DeployErr", i),
			func() bool { return d.node(i).DeployErr() == nil })
	}
}

// awaitWrite waits until a write through an instance succeeds.
func (d *deployment) awaitWrite(i int) {
	d.t.Helper()
	until(d.t, fmt.Sprintf("instance %d can write", i), func() bool {
		_, err := d.node(i).Put(d.t.Context(), "/probe", []byte("data"))
		return err == nil
	})
}

func TestRollingDeploymentWithoutCloseKeepsCluster(t *testing.T) {
	t.Parallel()
	for name, await := range map[string]func(d *deployment, i int){
		"Ready and a pause": func(d *deployment, i int) {
			ready(d.t, d.node(i))
			<-time.After(8 * time.Second)
		},
		"DeployErr": func(d *deployment, i int) { d.awaitDeployed(i) },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 1, 0, func(t *testing.T, s *testFleet) {
				d, votersFirst := newDeployment(s, 4, nil)
				for _, old := range votersFirst {
					await(d, d.add())
					d.discard(old)
				}
				d.awaitVoters(3)
				d.requireValue(t, "yes")
			})
		})
	}
}

// The new instance reports before the leader has noticed the crash.
func TestDeployErrWaitsForReplacementOfCrashedVoter(t *testing.T) {
	t.Parallel()
	withFleet(t, 2, 0, func(t *testing.T, s *testFleet) {
		d, order := newDeployment(s, 3, func(_ int, c *Config) { c.ReplaceAfter = 10 * time.Second })
		d.discard(order[1])
		d.awaitDeployed(d.add())
		if voters := d.voters(); len(voters) != 3 || slices.Contains(voters, -1) {
			t.Errorf("voters when DeployErr passed = %v, want three running instances", voters)
		}
	})
}

func TestDeployErrNeedsQuorumOnlyOnce(t *testing.T) {
	t.Parallel()
	withFleet(t, 3, 0, func(t *testing.T, s *testFleet) {
		d, order := newDeployment(s, 3, nil)
		d.awaitDeployed(order[0])
		d.each(order[1:], d.kill)
		added := d.add()
		<-time.After(15 * time.Second)
		if err := d.node(order[0]).DeployErr(); err != nil {
			t.Errorf("DeployErr of a deployed instance = %v, want nil", err)
		}
		for name, err := range map[string]error{
			"DeployErr": d.node(added).DeployErr(), "QuorumErr": d.node(order[0]).QuorumErr(),
		} {
			if err == nil || !strings.Contains(err.Error(), "strata recover") {
				t.Errorf("%s without a quorum = %v, want an error that names strata recover", name, err)
			}
		}
	})
}

func TestDeployErrPassesIfNoInstanceCanReplaceVoter(t *testing.T) {
	t.Parallel()
	withFleet(t, 4, 0, func(t *testing.T, s *testFleet) {
		d, _ := newDeployment(s, 3, nil)
		d.each(upTo(3), d.kill)
		d.each(upTo(2), d.start)
		d.awaitDeployed(0, 1)
		d.start(2)
		d.awaitDeployed(2)
		d.requireValue(t, "yes")
	})
}

func TestCrashingReleaseAndRollbackKeepPersistentData(t *testing.T) {
	t.Parallel()
	withFleet(t, 5, 0, func(t *testing.T, s *testFleet) {
		d, _ := newDeployment(s, 5, nil)
		d.each(upTo(5), func(i int) {
			for range 4 { // each instance crashes at its own pace, so votes move meanwhile
				d.kill(i)
				<-time.After(time.Duration(i+1) * 900 * time.Millisecond)
				d.start(i)
				<-time.After(2 * time.Second)
			}
			d.kill(i)
		})
		d.each(upTo(5), d.start)
		d.awaitDeployed(upTo(5)...)
		d.requireValue(t, "yes")
	})
}

func TestHealthyInstancesReplaceVotersWithFullDisks(t *testing.T) {
	t.Parallel()
	withFleet(t, 6, 0, func(t *testing.T, s *testFleet) {
		d, order := newDeployment(s, 6, nil)
		for _, i := range []int{order[0], order[1], order[3]} { // the leader, a follower and a spare
			d.fullDisks.Store(i, nil)
		}
		healthy := slices.Sorted(slices.Values([]int{order[2], order[4], order[5]}))
		until(t, "the healthy instances vote", func() bool {
			if d.node(order[3]).member() != nil {
				t.Fatal("an instance with a full disk was recruited")
			}
			return slices.Equal(d.voters(), healthy)
		})
		d.awaitWrite(order[0])
	})
}

func TestInstanceCanVoteAgainOnceItsDiskIsFreed(t *testing.T) {
	t.Parallel()
	withFleet(t, 10, 0, func(t *testing.T, s *testFleet) {
		d, order := newDeployment(s, 4, nil)
		freed := order[1]
		d.fullDisks.Store(freed, nil)
		until(t, "the instance loses its vote", func() bool { return d.node(freed).member() == nil })
		<-time.After(5 * time.Second)
		d.fullDisks.Delete(freed)
		d.fullDisks.Store(order[2], nil)
		start := time.Now()
		until(t, "the instance votes again", func() bool { return slices.Contains(d.voters(), freed) })
		if took := time.Since(start); took > 20*time.Second {
			t.Errorf("the instance became a voter %v after its disk was freed, want at most 20s", took)
		}
	})
}

func TestUnhealthyVoterStaysWithoutReplacement(t *testing.T) {
	t.Parallel()
	withFleet(t, 7, 0, func(t *testing.T, s *testFleet) {
		d, order := newDeployment(s, 3, nil)
		d.fullDisks.Store(order[1], nil)
		<-time.After(10 * time.Second)
		if voters := d.voters(); !slices.Equal(voters, upTo(3)) {
			t.Errorf("voters = %v, want all three instances", voters)
		}
		d.stop(order[1])
		d.awaitVoters(2)
	})
}

func TestNewFleetContinuesFencingTokensOfLostOne(t *testing.T) {
	t.Parallel()
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	var last int64
	for round := range 2 {
		withFleet(t, 9, 1, func(t *testing.T, s *testFleet) {
			offset := time.Until(start.Add(time.Duration(round) * time.Minute))
			s.tune = func(_ int, c *Config) {
				c.strongParts = func(c *strong.Config) {
					c.Clock = func() time.Time { return time.Now().Add(offset) }
				}
			}
			s.start(0)
			previous := last
			for range 3 - round {
				held, err := lock.New(s.node(0), "/locks/a").Acquire(t.Context())
				failOnError(t, err)
				if last = held.Token(); last <= previous || last >= 1<<53 {
					t.Errorf("token = %d, want more than %d and less than 2^53", last, previous)
				}
				failOnError(t, held.Release(t.Context()))
			}
		})
	}
}
