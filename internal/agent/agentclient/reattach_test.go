package agentclient

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestReconnectedHolderKeepsSessionAfterLostAttach(t *testing.T) {
	const timeout = 10 * time.Second
	for name, elsewhere := range map[string]bool{"here": false, "elsewhere": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				h.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
				c, lost := h.client(), make(chan error, 1)
				l, err := c.Sessions().Open(t.Context(), timeout, func(err error) { lost <- err })
				if err != nil {
					t.Fatal(err)
				}
				h.loseAttachResponse(c)
				to := c
				if elsewhere {
					for range 2 * timeout / time.Second { // keep the session alive
						c.Sessions().Touch(l.ID)
						<-time.After(time.Second)
					}
					to = h.client()
				}
				_, err = to.Sessions().Attach(t.Context(), l.ID, l.Password[:], timeout,
					func(err error) {
						t.Errorf("the new connection has lost the session: %v", err)
					})
				if err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
				if len(lost) != 1 || !errors.Is(<-lost, tiers.ErrSessionMoved) {
					t.Error("the previous holder was not notified with ErrSessionMoved")
				}
				if n := h.holders(); n != 1 {
					t.Errorf("the session has %d holders, want 1", n)
				}
			})
		})
	}
}

func TestFailoverReattachesSessionToNewestConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, lost := h.client(), make(chan error, 1)
		l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { lost <- err })
		if err != nil {
			t.Fatal(err)
		}
		for i := range 8 { // each new holder displaces the previous one
			next := &heldSession{lease: l, holder: true, counts: true,
				cut: func(err error) { lost <- err }}
			next.lease.Grip = 1<<40 + uint64(i)
			next.attachment = next.lease.Grip
			c.sessions.add(next)
			h.net.Reset("10.0.0.1", "10.0.1.1")
			<-time.After(time.Second)
			if len(lost) != 1 || !errors.Is(<-lost, tiers.ErrSessionMoved) ||
				c.sessions.release(l) != nil {
				t.Fatal("the previous holder did not lose the session")
			}
			if l = next.lease; h.holders() != 1 {
				t.Fatal("the latest holder has lost the session")
			}
		}
	})
}
