package coord

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// assertNoQuorum calls disrupt, and checks that the remaining members confirm no session, write
// or linearizable read at the given member.
func assertNoQuorum(t *testing.T, c *podCluster, at string, disrupt func()) {
	t.Helper()
	n := c.node(at)
	s, err := n.NewSession(t.Context(), 20*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	do(t, n.Tier(), s.ID(), create("/held", tiers.Ephemeral))
	disrupt()
	time.Sleep(30 * time.Second)
	if s.Context().Err() == nil {
		t.Error("a minority renewed a session")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := n.Tier().Read(ctx, tiers.Query{Path: "/held"}); err == nil {
		t.Error("a minority served a linearizable read")
	}
	txn := tiers.Txn{Ops: []tiers.Op{create("/lost", tiers.Persistent)}}
	if _, err := tiers.Do(ctx, n.Tier(), txn); err == nil {
		t.Error("a minority acknowledged a write")
	}
}

// acceptsUnidentifiedStream reports whether a Raft stream without the identity handshake stays
// open.
func acceptsUnidentifiedStream(t *testing.T, from, to *Node) bool {
	t.Helper()
	c, err := from.member().port.Dial(t.Context(), peernet.Raft, to.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(time.Second))
	_, err = c.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// A voter restarts at the address of another, crashed voter. The leader must not count its
// acknowledgments for both.
func TestMemberAtReusedAddressCountsOnceTowardQuorum(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for _, security := range securityModes {
		t.Run(security, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c := newPodCluster(w, 5, security)
				c.awaitRecovery()
				leader, f := c.Leader(), c.followers()
				c.kill(f[0], f[1])
				c.Move(f[1], c.Host(f[0]))
				c.Move(f[0], c.NewHost())
				c.start(f[1])
				time.Sleep(15 * time.Second)
				if acceptsUnidentifiedStream(t, c.node(leader), c.node(f[1])) {
					t.Error("the member accepts a Raft stream without the handshake, so it could count twice")
				}
				assertNoQuorum(t, c, leader, func() { c.kill(f[2], f[3]) })
				c.awaitRecovery()
				if acceptsUnidentifiedStream(t, c.node(leader), c.node(f[1])) {
					t.Error("the member accepts a Raft stream without the handshake after the recovery")
				}
			})
		})
	}
}

func TestWipedVoterDoesNotCountTowardQuorum(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		f := c.followers()
		assertNoQuorum(t, c, c.Leader(), func() {
			c.kill(f...)
			c.Wipe(f[0])
			until(t, "the wiped member starts", func() bool { c.start(f[0]); return c.Running(f[0]) })
		})
		c.awaitRecovery()
	})
}

func TestReplacedDataDirDoesNotCountTowardQuorum(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		leader, f := c.Leader(), c.followers()
		// The previous process is only paused, so its connections survive its replacement.
		paused := c.Host(f[0])
		w.net.Freeze(paused)
		c.nodes.Delete(f[0])
		c.Wipe(f[0])
		c.Move(f[0], c.NewHost())
		c.awaitRecovery()
		assertNoQuorum(t, c, leader, func() {
			c.kill(f...)
			w.net.Thaw(paused)
		})
	})
}

func TestNewMemberJoinsAtAddressOfDeadMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		c.kill("m2")
		c.Move(c.addPod(), c.Host("m2"))
		c.Move("m2", c.NewHost())
		c.start("m3")
		until(t, "m3 is a voter", func() bool { return len(votersOf(c.node("m0"))) == 4 })
		c.awaitRecovery()
	})
}

func TestClusterRecoversAfterMembersSwapAddresses(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		w.markCluster(c.node("m0"), "a")
		c.kill("m1", "m2")
		first, second := c.Host("m1"), c.Host("m2")
		c.Move("m1", second)
		c.Move("m2", first)
		c.awaitRecovery()
		w.expectClusterData(c.node("m1"), "a")
	})
}
