package coord

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers/strong"
)

// awaitProblems waits until n reports three voters, of which exactly those in want have problems.
func awaitProblems(t *testing.T, n *Node, want map[string]string) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		voters, got := n.Voters(t.Context()), make(map[string]string)
		for _, v := range voters {
			if v.Wiped != (v.Problem == wipedProblem) {
				t.Fatalf("inconsistent voter %+v", v)
			}
			if v.Problem != "" {
				got[v.Name] = v.Problem
			}
		}
		if len(voters) == 3 && maps.Equal(got, want) {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("%s reports %+v, want problems %v", n.Name(), voters, want)
		}
	}
}

const wipedProblem = "empty data directory"

func TestQuorumStatusReportsPartitionedAndStoppedVoter(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "tls")
		c.awaitRecovery()
		cut, rest := c.Leader(), c.followers()
		observer := c.node(rest[0])
		awaitProblems(t, observer, nil)
		if s := observer.Status(); s.CertificateExpiry.IsZero() ||
			!s.CAExpiry.After(s.CertificateExpiry) {
			t.Errorf("certificate expires at %v, CA at %v", s.CertificateExpiry, s.CAExpiry)
		}

		c.Net().Partition([]string{c.Host(cut)}, []string{c.Host(rest[0]), c.Host(rest[1])})
		awaitProblems(t, observer, map[string]string{cut: "unreachable"})
		until(t, "only the majority has a quorum", func() bool {
			return errors.Is(c.node(cut).QuorumErr(), errNoQuorum) && observer.QuorumErr() == nil
		})
		if err := c.node(cut).ReadyErr(); err != nil {
			t.Errorf("ReadyErr of the partitioned member = %v, want nil", err)
		}

		c.Net().Heal()
		c.awaitRecovery()
		until(t, "the member has a quorum again",
			func() bool { return c.node(cut).QuorumErr() == nil })
		c.Stop(cut)
		awaitProblems(t, observer, map[string]string{cut: "stopped"})
	})
}

func TestQuorumExcludesWipedVoters(t *testing.T) {
	t.Parallel()
	withNetwork(t, 2, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "key")
		c.awaitRecovery()
		c.kill("m1", "m2")
		time.Sleep(30 * time.Second)
		c.dirs["m1"], c.dirs["m2"] = t.TempDir(), t.TempDir()
		c.start("m1", "m2")
		wiped := map[string]string{"m1": wipedProblem, "m2": wipedProblem}
		awaitProblems(t, c.node("m0"), wiped)
		if n := c.node("m1"); n.QuorumErr() == nil || n.Voters(t.Context()) != nil {
			t.Error("a wiped member reports a quorum")
		}

		// After a restart without a quorum, the survivor has not applied the member registry.
		c.kill("m0")
		time.Sleep(30 * time.Second)
		c.start("m0")
		awaitProblems(t, c.node("m0"), wiped)
	})
}

func TestJoiningVoterReportsQuorumErrUntilPromoted(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, func(t *testing.T, w *testNetwork) {
		nodes := w.startVoters(3)
		ready(t, nodes...)
		leader, _ := leaderOf(t, nodes)
		m, join := leader.member(), []string{leader.Addr().String()}
		replica := w.addNode(Config{Name: "replica", Role: Replica, Dir: t.TempDir(), Join: join})
		until(t, "a replica needs no vote", func() bool { return replica.QuorumErr() == nil })

		// Holding the change lock keeps the leader from promoting the new member.
		release, err := m.changeLock.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		n := w.addNode(Config{Name: "new", Dir: t.TempDir(), Join: join})
		if err := errors.Join(m.strong.Enroll("new", n.member().affiliation.Identity()),
			m.strong.Add(t.Context(), strong.Server{Name: "new", Address: n.Addr().String()}),
		); err != nil {
			t.Fatal(err)
		}
		ready(t, n)
		if err := n.QuorumErr(); !errors.Is(err, errNoVoteYet) {
			t.Errorf("QuorumErr before the promotion = %v, want %v", err, errNoVoteYet)
		}
		release()
		until(t, "the member votes", func() bool { return n.QuorumErr() == nil })

		if err := leader.ChangeMember(t.Context(), "new", DemoteMember, false); err != nil {
			t.Fatal(err)
		}
		until(t, "a demoted member needs no vote", func() bool {
			return !slices.Contains(votersOf(n), "new") && n.QuorumErr() == nil
		})
	})
}

func TestAutoInstancesReportQuorumLoss(t *testing.T) {
	t.Parallel()
	withFleet(t, 4, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(4), s.start)
		s.awaitVoters(3)
		voters := s.voters()
		for i := range 4 {
			until(t, "the instance has a quorum", func() bool { return s.node(i).QuorumErr() == nil })
			if slices.Contains(voters, i) {
				awaitProblems(t, s.node(i), nil)
			} else if got := s.node(i).Voters(t.Context()); got != nil {
				t.Errorf("Voters at a non-voter = %+v, want nil", got)
			}
		}
		s.each(voters[1:], s.kill)
		for _, i := range s.running() {
			until(t, "the instance has no quorum", func() bool {
				return s.node(i).QuorumErr() != nil
			})
		}
	})
}
