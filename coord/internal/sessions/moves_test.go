package sessions_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A partitioned member's claim or handover request arrives after the client has failed over. The
// session must stay at the client's current member.
func TestLateClaimDoesNotTakeSessionFromCurrentHost(t *testing.T) {
	// expectStaysAtB releases a's delayed transactions, and checks that b still hosts l.
	expectStaysAtB := func(t *testing.T, c *cluster, l tiers.Lease, h *holder, release func()) {
		t.Helper()
		release()
		advance(3 * time.Second)
		h.expectDisconnect(t, nil)
		if at, _ := c.hostOf(l.ID); at.member != 2 {
			t.Errorf("host = member %d, want member 2", at.member)
		}
		c.members[1].mustCreate(l.ID, "/services/3")
	}
	withTwoMembers := func(t *testing.T, f func(t *testing.T, c *cluster, a, b *member)) {
		runCluster(t, 2, func(t *testing.T, c *cluster) {
			f(t, c, c.members[0], c.members[1])
		})
	}
	// failOverBeforeRegistration moves a session to b while a's registration is pending.
	failOverBeforeRegistration := func(c *cluster, a, b *member) (tiers.Lease, *holder, func()) {
		l, _ := a.open(10 * time.Second)
		release := a.strong.hold()
		a.mustCreate(l.ID, "/services/1")
		c.mu.Lock()
		c.away[a.name] = time.Now()
		c.mu.Unlock()
		a.Detach(l)
		_, h := b.mustAttach(l)
		return l, h, release
	}
	t.Run("session registered at the new host", func(t *testing.T) {
		withTwoMembers(t, func(t *testing.T, c *cluster, a, b *member) {
			l, h, release := failOverBeforeRegistration(c, a, b)
			b.mustCreate(l.ID, "/services/2")
			expectStaysAtB(t, c, l, h, release)
		})
	})
	t.Run("session without ephemerals at the new host", func(t *testing.T) {
		withTwoMembers(t, func(t *testing.T, c *cluster, a, b *member) {
			l, h, release := failOverBeforeRegistration(c, a, b)
			expectStaysAtB(t, c, l, h, release)
		})
	})
	t.Run("client returned to its first host", func(t *testing.T) {
		withTwoMembers(t, func(t *testing.T, c *cluster, a, b *member) {
			l, _ := b.open(10 * time.Second)
			b.mustCreate(l.ID, "/locks/1")
			release := a.strong.hold()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := a.Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
			wantErr(t, err, tiers.ErrUnavailable)
			_, h := b.mustAttach(l)
			synctest.Wait()
			expectStaysAtB(t, c, l, h, release)
		})
	})
	t.Run("local session", func(t *testing.T) {
		withTwoMembers(t, func(t *testing.T, c *cluster, a, b *member) {
			l, _ := b.open(10 * time.Second)
			hosts := [2]string{"10.0.0.1", "10.0.0.2"}
			c.net.Cut(hosts[0], hosts[1])
			a.strong.setReadOnly(true)
			_, _, err := a.attach(l)
			wantErr(t, err, tiers.ErrUnavailable)
			other, _ := b.open(10 * time.Second)
			b.mustCreate(other.ID, "/locks/1")
			_, h := b.mustAttach(l)
			c.net.Mend(hosts[0], hosts[1])
			advance(3 * time.Second)
			h.expectDisconnect(t, nil)
			if at, _ := b.Heard(l.ID); at.IsZero() {
				t.Error("b has no last contact for the session, want it still attached")
			}
		})
	})
}

// A member that has not caught up since it started cannot date its clients' arrival. Its
// registration must not take a session back, because the writes behind it would then be applied
// after those of the client's next connection.
func TestUndatedRegistrationDoesNotTakeSessionBack(t *testing.T) {
	for name, tc := range map[string]struct{ resumed, catchesUp bool }{
		"opened":                  {},
		"opened, then catches up": {catchesUp: true},
		"resumed without a zxid":  {resumed: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				a, b := c.members[0], c.members[1]
				setStale := func(stale bool) {
					a.strong.mu.Lock()
					defer a.strong.mu.Unlock()
					a.strong.stale = stale
				}
				setStale(true)
				l, _ := a.open(10 * time.Second)
				if tc.resumed {
					l, _ = a.mustAttach(l)
				}

				// The client fails over, and a does not notice that it has left.
				c.net.Cut("10.0.0.1", "10.0.0.2")
				c.mu.Lock()
				c.away[a.name] = time.Now()
				c.mu.Unlock()
				_, h := b.mustAttach(l)
				b.mustCreate(l.ID, "/locks/new")
				setStale(!tc.catchesUp)

				_, err := a.create(l.ID, "/locks/old").Wait(t.Context())
				wantErr(t, err, tiers.ErrSessionMoved)
				advance(time.Second)
				h.expectDisconnect(t, nil)
			})
		})
	}
}
