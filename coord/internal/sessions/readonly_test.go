package sessions_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func (s *strong) setReadOnly(on bool) {
	now := s.m.c.lastZxid()
	s.mu.Lock()
	s.readOnly, s.down, s.lost, s.last = on, nil, time.Now(), now
	close(s.changed)
	s.changed = make(chan struct{})
	if on {
		s.down = tiers.ErrUnavailable
	}
	s.mu.Unlock()
}

// Zxid returns the cluster's zxid, or the last one applied if the member is in read-only mode.
func (s *strong) Zxid() tiers.Zxid {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readOnly {
		return s.last
	}
	return s.m.c.lastZxid()
}

func (c *cluster) lastZxid() tiers.Zxid {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.zxid
}

func (s *strong) ReadOnlyChanged() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *strong) ReadOnly() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.readOnly
}

// Without a quorum, Close ends the session for its client immediately, and in the tree later.
func TestCloseInReadOnlyModeCommitsWhenQuorumReturns(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		other, h := m.open(10 * time.Second)
		m.mustCreate(l.ID, "/locks/1")
		m.mustCreate(l.ID, "/services/1")
		m.mustCreate(other.ID, "/locks/2")
		m.strong.setReadOnly(true)
		before := time.Now()
		if _, err := m.Close(t.Context(), l).Wait(t.Context()); err != nil ||
			time.Since(before) > 0 {
			t.Errorf("Close() took %v and returned %v, want immediate success", time.Since(before), err)
		}
		if m.eventual.has(l.ID) {
			t.Error("the closed session is still open in the eventual tier")
		}
		_, _, err := m.attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
		_, err = m.create(l.ID, "/services/2").Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionExpired)
		advance(2 * tick)
		if _, live := c.hostOf(l.ID); !live ||
			slices.Contains(m.strong.submitted(), "closeSession ") {
			t.Error("the close was submitted without a quorum")
		}
		m.strong.setReadOnly(false)
		m.strong.setDown(tiers.ErrUnavailable) // the quorum is lost again before the close is submitted
		advance(2 * tick)
		m.strong.setDown(nil)
		submitted := len(m.strong.submitted())
		release := m.strong.hold()
		advance(4 * tick)
		if log := m.strong.submitted(); len(log) != submitted+1 {
			t.Errorf("submitted %q while the commit was pending, want exactly one close", log[submitted:])
		}
		release()
		if _, live := c.hostOf(l.ID); live {
			t.Error("the session is live in the tree after the quorum returned, want it closed")
		}
		if _, live := c.hostOf(other.ID); !live {
			t.Error("an unrelated session was closed")
		}
		h.expectDisconnect(t, nil)
		if all, _ := m.Stats(); all != 1 {
			t.Errorf("sessions = %d, want 1", all)
		}
	})
}

// Moving another member's registered session needs the log, so Attach fails without waiting. Local
// sessions can still be attached.
func TestAttachInReadOnlyModeFailsFastForRemoteOwner(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		owner, _ := a.open(10 * time.Second)
		local, h := a.open(10 * time.Second)
		here, _ := b.open(10 * time.Second)
		a.mustCreate(owner.ID, "/locks/1")
		b.strong.setReadOnly(true)
		before := time.Now()
		_, _, err := b.attach(owner)
		wantErr(t, err, tiers.ErrUnavailable)
		if took := time.Since(before); took > 100*time.Millisecond {
			t.Errorf("Attach failed after %v, want at most 100ms", took)
		}
		if got, _, err := b.attach(here); err != nil || got.ID != here.ID {
			t.Errorf("Attach of this member's session = %+v, %v; want success", got, err)
		}
		if got, _, err := b.attach(local); err != nil || got.ID != local.ID {
			t.Errorf("Attach of another member's local session = %+v, %v; want success", got, err)
		}
		h.expectDisconnect(t, tiers.ErrSessionMoved)
		b.strong.setReadOnly(false)
		if got, _, err := b.attach(owner); err != nil || got.ID != owner.ID {
			t.Errorf("Attach with a quorum = %+v, %v; want success", got, err)
		}
	})
}

// attachReadOnly attaches as a client that accepts read-only mode.
func (m *member) attachReadOnly(l tiers.Lease) (tiers.Lease, *holder, error) {
	h := new(holder)
	again, err := m.AttachReadOnly(m.c.t.Context(), l.ID, l.Password[:], l.Timeout, h.disconnect)
	return again, h, err
}

// If a client's host and the quorum are both lost, another member accepts the client in read-only
// mode, and moves its session once the quorum returns.
func TestReadOnlyAttachMovesSessionWhenQuorumReturns(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		var leases []tiers.Lease
		for i := range 4 {
			l, _ := a.open(10 * time.Second)
			a.mustCreate(l.ID, "/locks/"+string(rune('0'+i)))
			leases = append(leases, l)
		}
		back, ended, early := leases[0], leases[1], leases[3]
		_, _, err := b.attachReadOnly(back)
		wantErr(t, err, tiers.ErrUnavailable) // not allowed while there is a quorum
		a.crash()
		b.strong.setReadOnly(true)
		wrong := back
		wrong.Password[0]++
		_, _, err = b.attachReadOnly(wrong)
		wantErr(t, err, tiers.ErrBadPassword)
		local, _ := b.open(10 * time.Second)
		if got, _, err := b.attachReadOnly(local); err != nil || got.ID != local.ID {
			t.Errorf("AttachReadOnly of this member's session = %+v, %v; want success", got, err)
		}

		holders := make([]*holder, len(leases))
		for i, l := range leases {
			got, h, err := b.attachReadOnly(l)
			if err != nil || got.ID != l.ID || got.Password != l.Password || !b.eventual.has(l.ID) {
				t.Fatalf("AttachReadOnly of session %d = %+v, %v; want the same session, open in the eventual tier", i, got, err)
			}
			leases[i], holders[i] = got, h
		}
		closed := leases[2]
		if _, err := b.Close(t.Context(), closed).Wait(t.Context()); err != nil {
			t.Error(err)
		}
		_, _, err = b.attachReadOnly(closed)
		wantErr(t, err, tiers.ErrSessionExpired)
		for range 3 {
			advance(8 * time.Second)
			for _, l := range []tiers.Lease{back, ended, early} {
				b.Touch(l.ID)
			}
		}
		b.mustCreate(back.ID, "/services/1")
		if h, _ := c.hostOf(back.ID); h.member != 1 {
			t.Errorf("host without a quorum = member %d, want member 1", h.member)
		}

		c.mu.Lock() // the majority expires the session, and b has not applied that yet
		delete(c.live, ended.ID)
		c.ended[ended.ID] = true
		c.mu.Unlock()
		b.strong.setReadOnly(false)
		b.mustCreate(early.ID, "/locks/5") // before the manager moves the session by itself
		synctest.Wait()
		for _, l := range []tiers.Lease{back, early} {
			if h, _ := c.hostOf(l.ID); h.member != 2 {
				t.Errorf("host with a quorum = member %d, want member 2", h.member)
			}
		}
		advance(2 * tick)
		holders[0].expectDisconnect(t, nil)
		holders[1].expectDisconnect(t, tiers.ErrSessionExpired)
		holders[3].expectDisconnect(t, nil)
		if _, live := c.hostOf(closed.ID); live {
			t.Error("the session that was closed in read-only mode is still live in the tree")
		}
		b.mustCreate(back.ID, "/locks/6")
		if all, opened := b.Stats(); all != 2 || opened != 2 {
			t.Errorf("Stats() = %d sessions, %d registered; want 2 and 2", all, opened)
		}
	})
}

// A read-only client may reconnect before its first attach has returned.
func TestSecondReadOnlyAttachReplacesPendingOne(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		a.crash()
		b.strong.setReadOnly(true)
		var again *holder
		b.eventual.beforeOpen = func() {
			b.eventual.beforeOpen = nil
			_, again, _ = b.attachReadOnly(l)
		}
		_, first, err := b.attachReadOnly(l)
		if err != nil {
			t.Fatal(err)
		}
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		b.strong.setReadOnly(false)
		b.mustCreate(l.ID, "/locks/2")
		again.expectDisconnect(t, nil)
		if h, _ := c.hostOf(l.ID); h.member != 2 {
			t.Errorf("host = member %d, want member 2", h.member)
		}
	})
}

// An Attach that waits for the log fails as soon as read-only mode begins, so that the client can
// attach read-only.
func TestPendingAttachFailsWhenReadOnlyModeBegins(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		b.strong.setDown(tiers.ErrUnavailable)
		start := time.Now()
		time.AfterFunc(2*time.Second, func() { b.strong.setReadOnly(true) })
		_, _, err := b.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("Attach failed after %v, want 2s", took)
		}
		if log := b.strong.submitted(); len(log) > 0 {
			t.Errorf("submitted %q without a quorum, want nothing", log)
		}
		if got, _, err := b.attachReadOnly(l); err != nil || got.ID != l.ID {
			t.Errorf("AttachReadOnly() = %+v, %v; want success", got, err)
		}
	})
}

func TestLockHolderCloseInReadOnlyModeDoesNotWaitForPeers(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		m.mustCreate(l.ID, "/locks/1")
		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2"})
		m.strong.setReadOnly(true)
		before := time.Now()
		if _, err := m.Close(t.Context(), l).Wait(t.Context()); err != nil || time.Since(before) > 0 {
			t.Errorf("Close() took %v and returned %v, want immediate success", time.Since(before), err)
		}
	})
}

// A client briefly attaches to a member that is catching up, and then returns to its previous
// member. The session must stay there when the first one has caught up.
func TestStartingMemberDoesNotTakeSessionOfDepartedClient(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := b.open(10 * time.Second)
		b.mustCreate(l.ID, "/services/1")
		advance(tick)
		setStarting := func(starting bool) {
			a.strong.mu.Lock()
			a.strong.stale = starting
			a.strong.mu.Unlock()
			a.strong.setReadOnly(starting)
		}
		setStarting(true)
		b.stop()
		visit, _ := a.mustAttach(l)
		a.Detach(visit)
		b.start()
		_, h := b.mustAttach(l)
		advance(tick)
		setStarting(false)
		advance(3 * tick)
		h.expectDisconnect(t, nil)
		if at, _ := c.hostOf(l.ID); at.member != b.number {
			t.Errorf("host = member %d, want member %d", at.member, b.number)
		}
	})
}

// A snapshot does not report the end of a session that was also registered in the entries that it
// replaces.
func TestSessionThatEndedInSnapshotExpiresAfterOutage(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(maxTimeout)
		_, other := m.open(maxTimeout)
		m.strong.setReadOnly(true)
		advance(2 * tick)
		c.mu.Lock()
		c.ended[l.ID] = true
		c.mu.Unlock()
		m.strong.setReadOnly(false)
		advance(2 * tick)
		h.expectDisconnect(t, tiers.ErrSessionExpired)
		other.expectDisconnect(t, nil)
	})
}

func TestExpiredSessionCannotBeAttachedWithoutQuorum(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		c.expire(l.ID)
		b.strong.setReadOnly(true)
		_, _, err := b.attachReadOnly(l)
		wantErr(t, err, tiers.ErrSessionExpired)
	})
}
