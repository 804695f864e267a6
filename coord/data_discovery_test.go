package coord

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// All members crash and one restarts. It is not ready, but serves discovery from its disk to
// existing and new sessions. The registrations that it accepts survive the return of the quorum.
func TestDiscoveryIsServedWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 7, 3, nil)
		defer c.close()
		register := func(n *Node, path string) tiers.Lease {
			l, err := n.Sessions().Open(t.Context(), clientTimeout, func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			do(t, n.Tier(), l.ID, create(path, tiers.Ephemeral))
			return l
		}
		do(t, c.members[0].current().Tier(), 0, create(serviceDir, tiers.Persistent))
		<-time.After(time.Second)
		old := register(c.members[0].current(), serviceDir+"/old")
		elsewhere := register(c.members[1].current(), serviceDir+"/elsewhere")
		<-time.After(time.Second)
		for _, m := range c.members {
			c.Kill(m.name, 0)
		}
		c.starts.Wait()
		if err := c.Start("m1"); err != nil {
			t.Fatal(err)
		}
		c.starts.Wait()
		n, began := c.members[0].current(), time.Now()
		until(t, "discovery is served", func() bool { return n.DiscoveryErr() == nil })
		if took := time.Since(began); took > 3*time.Second || n.ReadyErr() == nil {
			t.Errorf("discovery was served after %v with ReadyErr %v, want at most 3s and an error",
				took, n.ReadyErr())
		}
		fresh := register(n, serviceDir+"/fresh")
		leases := []tiers.Lease{old, elsewhere, fresh}
		for _, l := range leases {
			if _, err := n.Sessions().Attach(t.Context(), l.ID, l.Password[:], clientTimeout,
				func(error) {}); err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"elsewhere", "fresh", "old"}
		check := func(when string) {
			for _, m := range c.members {
				n := m.current()
				if n == nil {
					continue
				}
				v, err := n.Tier().Read(t.Context(),
					tiers.Query{Path: serviceDir, Want: tiers.WantChildren})
				if err != nil || !slices.Equal(v.Children, want) {
					t.Errorf("%s: instances at %s = %v, %v, want %v",
						when, m.name, v.Children, err, want)
				}
			}
		}
		beat := func() {
			for range 25 {
				<-time.After(time.Second)
				for _, l := range leases {
					n.Sessions().Touch(l.ID)
				}
			}
		}
		beat()
		check("without a majority")
		for _, m := range c.members[1:] {
			if err := c.Start(m.name); err != nil {
				t.Fatal(err)
			}
		}
		c.starts.Wait()
		beat()
		check("with a majority")
		for _, l := range leases {
			if s, _ := n.member().replicated().SessionState(l.ID); s != sessions.Live {
				t.Errorf("state of session %v = %v, want Live", l.ID, s)
			}
		}
	})
}
