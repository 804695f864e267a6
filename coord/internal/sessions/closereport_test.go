package sessions_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A member without a quorum closes a session whose client has since reconnected to another member.
// That member must keep the connection and the session's lock.
func TestCloseAtMemberWithoutQuorumKeepsLocksHeldElsewhere(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		host, lagging := c.members[0], c.members[1]
		l, _ := host.open(10 * time.Second)
		host.mustCreate(l.ID, "/locks/a")
		lagging.strong.setReadOnly(true)
		guest, _, err := lagging.attachReadOnly(l)
		if err != nil {
			t.Fatal(err)
		}
		_, h := host.mustAttach(l)
		if _, err := lagging.Close(t.Context(), guest).Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		h.expectDisconnect(t, nil)
		if !host.strong.Owns(l.ID) {
			t.Error("the host deleted the session's lock, want it kept")
		}
	})
}

// A partition has healed, but gossip still reports the members that know of the close as dead.
func TestClosedSessionStaysClosedWhileGossipLags(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		host, other, returning := c.members[0], c.members[1], c.members[2]
		setDead := func(members ...*member) {
			c.mu.Lock()
			defer c.mu.Unlock()
			clear(c.away)
			for _, m := range members {
				c.away[m.name] = time.Now().Add(-time.Second)
			}
		}
		setDead(returning)
		l, _ := host.open(10 * time.Second)
		if _, err := host.Close(t.Context(), l).Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		setDead(host, other)
		_, _, err := returning.attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
	})
}
