package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestReconnectedHolderKeepsSessionAfterLostAttach(t *testing.T) {
	const timeout = 10 * time.Second
	for name, elsewhere := range map[string]bool{"here": false, "elsewhere": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				h.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
				c, left := h.client(), make(chan error, 1)
				l, err := c.Sessions().Open(t.Context(), timeout, func(err error) { left <- err })
				if err != nil {
					t.Fatal(err)
				}
				h.loseAttachResponse(c)
				to := c
				if elsewhere {
					for range 2 * timeout / time.Second { // the client is still there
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
				if len(left) != 1 || !errors.Is(<-left, tiers.ErrSessionMoved) {
					t.Error("the old connection has not lost it")
				}
				if n := h.holders(); n != 1 {
					t.Errorf("the session has %d holders", n)
				}
			})
		})
	}
}

func TestFailoverReattachesSessionToNewestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, left := h.client(), make(chan error, 1)
		l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { left <- err })
		if err != nil {
			t.Fatal(err)
		}
		for i := range 8 { // each is a holder for whom the one before has to make room
			next := &heldSession{lease: l, holder: true, counts: true,
				cut: func(err error) { left <- err }}
			next.lease.Grip = 1<<40 + uint64(i)
			next.attachment = next.lease.Grip
			c.sessions.add(next)
			h.net.Reset("10.0.0.1", "10.0.1.1")
			<-time.After(time.Second)
			if len(left) != 1 || !errors.Is(<-left, tiers.ErrSessionMoved) ||
				c.sessions.release(l) != nil {
				t.Fatal("the holder before has not lost the session")
			}
			if l = next.lease; h.holders() != 1 {
				t.Fatal("the latest holder has lost the session")
			}
		}
	})
}
