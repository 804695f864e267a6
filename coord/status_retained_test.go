package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// Two of three members crash. The survivor keeps their registrations, and Status reports how many
// it keeps per member and since when. The registrations expire once a quorum returns.
func TestStatusCountsRegistrationsRetainedWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 11, 3, nil)
		defer c.close()
		last := c.members[2].current()
		do(t, last.Tier(), 0, create(serviceDir, tiers.Persistent))
		var leases []tiers.Lease
		for i := range 5 { // two at m1, one at m2, and two that end up at m3
			n := c.members[[]int{0, 0, 1, 2, 0}[i]].current()
			until(t, "the member has the service directory", func() bool {
				return listInstances(t, n) != nil
			})
			l, err := n.Sessions().Open(t.Context(), clientTimeout, func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			do(t, n.Tier(), l.ID, create(fmt.Sprint(serviceDir, "/", i), tiers.Ephemeral))
			leases = append(leases, l)
		}
		callers, err := discovery.Follow(t.Context(), last, serviceDir)
		if err != nil {
			t.Fatal(err)
		}
		defer callers.Close()
		until(t, "the watcher sees all instances", func() bool { return callers.Set().Len() == 5 })
		// Sessions are registered in the background. If the last one's entry were committed only
		// after the outage, m3 would disconnect its client, which this test does not reconnect.
		until(t, "m3 knows the session that will move", func() bool {
			_, state := last.member().strong.Lookup(leases[4].ID)
			return state == strong.SessionLive
		})

		died := time.Now()
		for _, m := range c.members[:2] {
			c.Kill(m.name, 0)
		}
		c.starts.Wait()
		beat := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(time.Second) {
				last.Sessions().Touch(leases[3].ID)
				last.Sessions().Touch(leases[4].ID)
			}
		}
		beat(clientTimeout / 2)
		if got := last.Status().Kept; len(got) > 0 {
			t.Errorf("Status().Kept before any session timeout = %v, want none", got)
		}
		moved := leases[4]
		if _, err := last.Sessions().Attach(t.Context(), moved.ID, moved.Password[:], clientTimeout,
			func(error) {}); err != nil {
			t.Fatal(err)
		}
		beat(2 * clientTimeout)
		got := last.Status().Kept
		if len(got) != 2 || got[0].Member != "m1" || got[0].Znodes != 2 || got[1].Member != "m2" ||
			got[1].Znodes != 1 {
			t.Errorf("Status().Kept = %+v, want 2 znodes of m1 and 1 of m2", got)
		}
		for _, k := range got {
			if late := k.Since.Sub(died); late < 0 || late > 10*time.Second {
				t.Errorf("Since of %s is %v after its crash, want 0 to 10s", k.Member, late)
			}
		}
		if s := callers.Set(); s.Rule() != discovery.KeptCut || s.Len() != 5 {
			t.Errorf("watcher has %d instances with rule %q, want 5 with KeptCut",
				s.Len(), s.Rule())
		}

		if err := c.Start("m1"); err != nil {
			t.Fatal(err)
		}
		c.starts.Wait()
		ready(t, c.members[0].current())
		until(t, "Status().Kept is empty with a quorum", func() bool {
			return len(last.Status().Kept)+len(c.members[0].current().Status().Kept) == 0
		})
		beat(3 * clientTimeout)
		if s := callers.Set(); s.Rule() == discovery.KeptCut || len(callers.Instances()) != 2 {
			t.Errorf("watcher has %v with rule %q, want the 2 live instances",
				callers.Instances(), s.Rule())
		}
	})
}
