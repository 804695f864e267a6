package sessions_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A session that owns an ephemeral on any route is registered in the replicated tree. The create
// does not wait for that, and afterwards only the log can expire the session.
func TestEventualOwnerIsRegisteredAsynchronously(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		release := a.strong.hold()
		l, h := a.open(5 * time.Second)
		a.mustCreate(l.ID, "/services/1") // completes although the replicated tree is blocked
		release()
		a.mustCreate(l.ID, "/services/2")
		if got := a.strong.submitted(); !slices.Equal(got, []string{"openSession "}) {
			t.Errorf("submitted %q, want one openSession", got)
		}
		a.Touch(l.ID)
		if a.strong.touches(l.ID) == 0 {
			t.Error("Touch did not reach the replicated tree")
		}
		if at := a.SafeUntil(l.ID); !at.IsZero() {
			t.Errorf("SafeUntil() without strong ephemerals = %v, want zero", at)
		}
		advance(time.Minute) // only the leader may expire the silent session
		h.expectDisconnect(t, nil)
		_, second := b.mustAttach(l)
		h.expectDisconnect(t, tiers.ErrSessionMoved)
		c.expire(l.ID)
		second.expectDisconnect(t, tiers.ErrSessionExpired)
		for _, m := range c.members {
			if m.eventual.has(l.ID) {
				t.Errorf("the expired session is still open in the eventual tier of %s", m.name)
			}
		}
	})
}

// Without a quorum, registration is postponed. A silent session keeps its eventual ephemerals,
// unless its client has hung up. Neither expires, so both can be resumed.
func TestRegistrationWaitsForQuorum(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		registered, _ := m.open(5 * time.Second)
		m.mustCreate(registered.ID, "/services/0")
		m.strong.setReadOnly(true)
		silent, silentHolder := m.open(5 * time.Second)
		kept, h := m.open(5 * time.Second)
		m.mustCreate(silent.ID, "/services/1")
		m.mustCreate(kept.ID, "/services/2")
		registered.HungUp = true
		m.Detach(registered)
		for range 10 {
			advance(time.Second)
			m.Touch(kept.ID)
		}
		silentHolder.expectDisconnect(t, tiers.ErrSessionMoved)
		for _, l := range []tiers.Lease{registered, silent} {
			if got := m.eventual.has(l.ID); got == l.HungUp {
				t.Errorf("session is open in the eventual tier = %t, want %t", got, !l.HungUp)
			}
			m.mustAttach(l)
			if !m.eventual.has(l.ID) {
				t.Error("the resumed session is not open in the eventual tier")
			}
		}
		m.strong.setReadOnly(false)
		synctest.Wait()
		if _, live := c.hostOf(kept.ID); !live {
			t.Error("the session is not registered after the quorum returned")
		}
		h.expectDisconnect(t, nil)
	})
}

// A session without strong ephemerals can fail over while there is no quorum. When the quorum
// returns, its client learns immediately whether the majority has expired it.
func TestEventualOwnerMovesWithoutQuorum(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		kept, first := a.open(5 * time.Second)
		ended, _ := a.open(5 * time.Second)
		a.mustCreate(kept.ID, "/services/1")
		a.mustCreate(ended.ID, "/services/2")
		a.strong.setReadOnly(true)
		b.strong.setReadOnly(true)
		_, h := b.mustAttach(kept)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		a.crash()
		_, other := b.mustAttach(ended)
		b.mustCreate(kept.ID, "/services/3")
		c.mu.Lock() // the majority expires the session, and b has not applied that yet
		delete(c.live, ended.ID)
		c.ended[ended.ID] = true
		c.mu.Unlock()
		b.strong.setReadOnly(false)
		synctest.Wait()
		other.expectDisconnect(t, tiers.ErrSessionExpired)
		h.expectDisconnect(t, nil)
		if at, _ := c.hostOf(kept.ID); at.member != 2 {
			t.Errorf("host = member %d, want member 2", at.member)
		}
	})
}

func TestMovedSessionIsRegisteredAtFirstEphemeral(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		l, _ := c.members[0].open(5 * time.Second)
		c.members[1].mustAttach(l)
		if _, live := c.hostOf(l.ID); live {
			t.Error("the move registered a session that owns nothing")
		}
		c.members[1].mustCreate(l.ID, "/services/1")
		if h, _ := c.hostOf(l.ID); h.member != 2 {
			t.Errorf("host = member %d, want member 2", h.member)
		}
	})
}

// A member that starts without a quorum does not know which sessions are registered, so it forwards
// all heartbeats. Once it has caught up, a session that owns nothing stays local.
func TestStaleMemberForwardsHeartbeatsOfAttachedSessions(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		owner, _ := a.open(10 * time.Second)
		a.mustCreate(owner.ID, "/locks/1")
		reader, _ := a.open(10 * time.Second)
		b.strong.setReadOnly(true)
		b.strong.mu.Lock()
		b.strong.stale = true
		b.strong.mu.Unlock()
		a.crash()
		b.mustAttach(owner)
		b.mustAttach(reader)
		b.Touch(owner.ID)
		if b.strong.touches(owner.ID) == 0 {
			t.Error("Touch did not reach the replicated tree, which would expire the session")
		}
		advance(time.Second)
		b.strong.mu.Lock()
		b.strong.stale = false
		b.strong.mu.Unlock()
		b.strong.setReadOnly(false)
		advance(2 * time.Second)
		if h, _ := c.hostOf(owner.ID); h.member != 2 {
			t.Errorf("host = member %d, want member 2", h.member)
		}
		if _, live := c.hostOf(reader.ID); live {
			t.Error("a session that owns nothing was registered")
		}
	})
}

// A client crosses a partition and has seen a later zxid than this member. It is rejected so that
// it tries the majority, and its session expires if it keeps returning for a whole timeout.
func TestClientAheadOfMinorityIsRejectedThenExpired(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(5 * time.Second)
		owner, _ := a.open(5 * time.Second)
		a.mustCreate(owner.ID, "/services/1")
		attach := func(seen tiers.Zxid) error {
			_, err := b.AttachSeen(t.Context(), seen, l.ID, l.Password[:], l.Timeout,
				func(error) {})
			return err
		}
		known := b.strong.Zxid()
		b.strong.setReadOnly(true)
		wantErr(t, attach(known), nil)
		_, err := b.AttachSeen(t.Context(), known+1, owner.ID, owner.Password[:], owner.Timeout,
			func(error) {})
		wantErr(t, err, nil) // this member knows the session's ephemerals
		for range 20 {       // four session timeouts
			wantErr(t, attach(known+1), tiers.ErrUnavailable)
			advance(time.Second)
		}
	})
}
