package coord

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// During a partition, the majority expires a session that the minority still serves. Its
// registration stays visible in the minority, and its client is notified within a second of
// healing.
func TestMinorityClientIsNotifiedOfExpiryAfterHealing(t *testing.T) {
	t.Parallel()
	for name, leads := range map[string]bool{"of the leader": true, "of a follower": false} {
		if longtest.Level1() && leads {
			continue
		}
		t.Run(name, func(t *testing.T) { testMinorityExpiry(t, leads) })
	}
}

func testMinorityExpiry(t *testing.T, leads bool) {
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 11, 3, nil)
		defer c.close()
		isolated := slices.IndexFunc(c.members, func(m *testMember) bool { return (m.name == c.Leader()) == leads })
		rest := slices.Delete(slices.Clone(c.members), isolated, isolated+1)
		n, other := c.members[isolated].current(), rest[0].current()
		cut := make(chan error, 1)
		l, err := n.Sessions().Open(t.Context(), clientTimeout, func(cause error) { cut <- cause })
		if err != nil {
			t.Fatal(err)
		}
		const path = "/services/alone"
		do(t, n.Tier(), l.ID, create(path, tiers.Ephemeral))
		has := func(n *Node) bool {
			_, err := n.Tier().Read(t.Context(), tiers.Query{Path: path})
			return err == nil
		}
		until(t, "the majority has the registration", func() bool { return has(other) })
		c.net.Partition([]string{c.members[isolated].host}, []string{rest[0].host, rest[1].host})
		for range 60 {
			<-time.After(time.Second)
			n.Sessions().Touch(l.ID)
			if !has(n) || len(cut) > 0 {
				t.Fatal("the minority dropped the session or its registration, want both kept")
			}
		}
		if has(other) {
			t.Error("the majority still has the registration, want it deleted")
		}
		c.net.Heal()
		healed := time.Now()
		if cause := <-cut; !errors.Is(cause, tiers.ErrSessionExpired) {
			t.Errorf("session detached with %v, want ErrSessionExpired", cause)
		}
		if took := time.Since(healed); took > time.Second {
			t.Errorf("client was notified %v after healing, want at most 1s", took)
		}
		fresh, err := n.Sessions().Open(t.Context(), clientTimeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		do(t, n.Tier(), fresh.ID, create(path, tiers.Ephemeral)) // the path is free immediately
		again := time.Now()
		until(t, "all members have the new registration", func() bool {
			return !slices.ContainsFunc(c.members, func(m *testMember) bool {
				v, err := m.current().Tier().Read(t.Context(), tiers.Query{Path: path})
				return err != nil || v.Stat.EphemeralOwner != fresh.ID
			})
		})
		t.Logf("the new registration reached all members after %v", time.Since(again))
	})
}
