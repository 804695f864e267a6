package coord

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// committedSettings returns the settings in the replicated tree of n, once it has some.
func committedSettings(t *testing.T, n *Node) (s routing.Settings) {
	t.Helper()
	until(t, "settings are committed", func() bool { return len(n.member().strong.Settings()) > 0 })
	failOnError(t, json.Unmarshal(n.member().strong.Settings(), &s))
	return s
}

// savedSettings returns the settings in the data directory of n. It reads the file, because the Dir
// belongs to the member's goroutines.
func savedSettings(t *testing.T, n *Node) (s routing.Settings) {
	t.Helper()
	dir := n.member().dir
	file, err := os.ReadFile(filepath.Join(dir.Path(), datadir.ClusterFile))
	failOnError(t, err)
	identity, err := datadir.DecodeIdentity(file, dir.Meta().Identity)
	failOnError(t, err)
	failOnError(t, json.Unmarshal(identity.Settings, &s))
	return s
}

// restartAll restarts all members together with the given BootstrapExpect, and lets the leader
// commit its settings.
func (c *podCluster) restartAll(bootstrapExpect int) {
	c.kill(c.names...)
	c.base.BootstrapExpect = bootstrapExpect
	c.awaitRecovery()
	time.Sleep(time.Second)
}

// expectVotersWithoutFollower stops a follower, checks the number of voters, and restarts it.
func (c *podCluster) expectVotersWithoutFollower(want int) {
	c.t.Helper()
	c.Stop(c.followers()[0])
	time.Sleep(failureDetectionTime)
	c.expectVoters(c.Leader(), want)
	c.awaitRecovery()
}

func TestReplacedDisksKeepEvenVoters(t *testing.T) {
	withPods(t, 4, func(t *testing.T, c *podCluster) {
		founder := c.Leader()
		c.base.BootstrapExpect = 1
		for _, name := range c.others(founder) {
			c.Stop(name)
			c.Wipe(name)
			c.awaitRecovery()
		}
		c.Stop(founder)
		time.Sleep(failureDetectionTime)
		if got := votersOf(c.node(c.Leader())); !slices.Equal(got, c.names) {
			t.Errorf("voters = %v, want all four", got)
		}
	})
}

func TestUnfinalizedMigrationSuspendsNoVoter(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := startImported(t, w)
		if n.member().suspendsVotes() {
			t.Error("suspendsVotes() = true before the finalization, want false")
		}
		failOnError(t, n.FinalizeMigration(t.Context()))
		until(t, "the finalized cluster suspends votes", n.member().suspendsVotes)
	})
}

func TestLeaderWithBootstrapExpectChangesEvenVoters(t *testing.T) {
	longtest.Slow(t)
	withFourVoters(t, func(_ *testing.T, c *podCluster) {
		for _, step := range []struct{ bootstrapExpect, voters int }{{3, 3}, {4, 4}, {0, 4}, {3, 4}} {
			c.restartAll(step.bootstrapExpect)
			c.expectVotersWithoutFollower(step.voters)
		}
	})
}

// expectEvenVoters lets the leader compare its settings, and checks the named members.
func (c *podCluster) expectEvenVoters(step string, want bool, names ...string) {
	c.t.Helper()
	time.Sleep(15 * time.Second)
	for _, name := range names {
		if got := c.node(name).Status().EvenVoters; got != want {
			c.t.Errorf("%s: EvenVoters of %s = %t, want %t", step, name, got, want)
		}
	}
}

func TestOddLeaderKeepsEvenVotersUntilNumberOfVotersIsOdd(t *testing.T) {
	withPods(t, 4, func(t *testing.T, c *podCluster) {
		c.restartAll(3)
		c.expectEvenVoters("restart", true, c.names...)

		last := c.followers()[0]
		others := c.others(last)
		c.Stop(last)
		c.Wipe(last)
		c.awaitRecovery()
		c.expectEvenVoters("replaced disk", true, c.names...)

		failOnError(t, c.node(last).PrepareStopWith(t.Context(), StopOptions{Demote: true}))
		c.Stop(last)
		c.expectVoters(c.Leader(), 3)
		c.expectEvenVoters("planned stop", true, others...)

		failOnError(t, c.node(others[0]).ChangeMember(t.Context(), last, RemoveMember, false))
		c.expectEvenVoters("removal", false, others...)
	})
}

func TestEvenVotersIsCommittedAgainAfterPreviousReleaseDropsIt(t *testing.T) {
	withPods(t, 2, func(t *testing.T, c *podCluster) {
		c.restartAll(1)
		leader := c.node(c.Leader())
		dropped := committedSettings(t, leader)
		dropped.Revision, dropped.EvenVoters = dropped.Revision+1, nil

		unlock, err := leader.member().rerouter.Lock(t.Context()) // delays the repair
		failOnError(t, err)
		encoded, err := json.Marshal(dropped)
		failOnError(t, err)
		failOnError(t, leader.member().strong.SetSettings(encoded, nil))
		time.Sleep(time.Second)
		for _, name := range c.names {
			if c.node(name).member().suspendsVotes() {
				t.Errorf("%s would suspend a voter while the value is missing", name)
			}
			// After a snapshot and a restart, only the data directory has the value.
			saved := savedSettings(t, c.node(name))
			if saved.Revision != dropped.Revision || saved.EvenVoters == nil {
				t.Errorf("settings in the directory of %s = %+v, want revision %d with EvenVoters",
					name, saved, dropped.Revision)
			}
		}
		unlock()

		time.Sleep(time.Minute)
		got := committedSettings(t, c.node("m0"))
		if got.EvenVoters == nil || !*got.EvenVoters {
			t.Fatalf("committed EvenVoters = %v, want true", got.EvenVoters)
		}
		time.Sleep(time.Minute)
		if now := committedSettings(t, c.node("m0")).Revision; now != got.Revision {
			t.Errorf("revision = %d, want it to stay %d", now, got.Revision)
		}
	})
}
