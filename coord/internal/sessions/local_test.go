package sessions_test

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestOpenDoesNotWriteToLog(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		m.strong.setDown(tiers.ErrUnavailable)
		l, h := m.open(10 * time.Second)
		if member, incarnation := l.ID.Home(); member != 1 || incarnation != 1 {
			t.Errorf("home of %v = member %d, incarnation %d; want 1 and 1", l.ID, member, incarnation)
		}
		other, _ := m.open(10 * time.Second)
		if other.ID == l.ID || other.Password == l.Password {
			t.Errorf("two sessions = %+v and %+v, want distinct IDs and passwords", l, other)
		}
		m.Touch(l.ID)
		h.expectDisconnect(t, nil)
		if log := m.strong.submitted(); len(log) != 0 || m.strong.touches(l.ID) != 0 {
			t.Errorf("the replicated tree received %q or a heartbeat, want nothing", log)
		}
		if all, opened := m.Stats(); all != 2 || opened != 0 {
			t.Errorf("Stats() = %d sessions, %d registered; want 2 and 0", all, opened)
		}
	})
}

func TestTimeoutsAreClamped(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		for requested, want := range map[time.Duration]time.Duration{
			-time.Second: minTimeout, time.Second: minTimeout, 10 * time.Second: 10 * time.Second,
			time.Hour: maxTimeout,
		} {
			if l, _ := c.members[0].open(requested); l.Timeout != want {
				t.Errorf("Open(%v) granted %v, want %v", requested, l.Timeout, want)
			}
		}
	})
}

func TestLocalSessionExpiresAtFirstTickAfterTimeout(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		start := time.Now()
		advance(300 * time.Millisecond)
		l, h := m.open(5 * time.Second)
		_, detached := m.open(5 * time.Second)
		advance(3 * time.Second)
		m.Touch(l.ID) // at 3.3s, so the deadline is 8.3s and the next tick is at 9s
		advance(5*time.Second - 100*time.Millisecond)
		h.expectDisconnect(t, nil)
		detached.expectDisconnect(t, tiers.ErrSessionExpired)
		advance(time.Second)
		h.expectDisconnect(t, tiers.ErrSessionExpired)
		if after := h.at.Sub(start); after != 9*time.Second {
			t.Errorf("the session expired after %v, want 9s", after)
		}
		_, err := m.create(l.ID, "/services/b").Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionExpired)
		_, _, err = m.attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
		if all, _ := m.Stats(); all != 0 {
			t.Errorf("sessions = %d, want 0", all)
		}
	})
}

// A silent client's writes take effect before its session ends, or never. Until they complete, the
// client is disconnected but can reattach.
func TestPendingWritesPostponeLocalExpiry(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(5 * time.Second)
		release := m.strong.hold()
		write := func() *tiers.Pending {
			return m.Tier().Submit(t.Context(), tiers.Txn{
				Session: l.ID, Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: "/locks"}},
			})
		}
		write()
		advance(7 * time.Second)
		h.expectDisconnect(t, tiers.ErrSessionMoved)
		_, again := m.mustAttach(l)
		write()
		advance(7 * time.Second)
		again.expectDisconnect(t, tiers.ErrSessionMoved)
		release()
		advance(1500 * time.Millisecond) // beyond the next tick
		c.expire(l.ID)                   // the second write has registered the resumed session
		_, _, err := m.attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
	})
}

func TestLocalSessionExpiresOnceItsWritesComplete(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(5 * time.Second)
		release := m.strong.hold()
		m.Tier().Submit(t.Context(), tiers.Txn{
			Session: l.ID, Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: "/locks"}},
		})
		advance(7 * time.Second)
		release()
		advance(1500 * time.Millisecond) // beyond the next tick
		_, _, err := m.attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
	})
}

func TestSessionIsOpenedInEachTierBeforeItsFirstEphemeral(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		release := m.strong.hold()
		first, second := m.create(l.ID, "/locks/1"), m.create(l.ID, "/locks/2")
		if _, _, done := first.Result(); done {
			t.Error("the create completed while the tier was blocked")
		}
		release()
		for _, p := range []*tiers.Pending{first, second} {
			if _, err := p.Wait(t.Context()); err != nil {
				t.Error(err)
			}
		}
		m.mustCreate(l.ID, "/locks/3")
		m.mustCreate(l.ID, "/services/1")
		m.mustCreate(l.ID, "/services/2")
		want := []string{"openSession /locks/1", "create /locks/1", "create /locks/2", "create /locks/3"}
		if got := m.strong.submitted(); !slices.Equal(got, want) {
			t.Errorf("the strong tier received %q, want %q", got, want)
		}
		want = []string{"openSession /services/1", "create /services/1", "create /services/2"}
		if got := m.eventual.log; !slices.Equal(got, want) {
			t.Errorf("the eventual tier received %q, want %q", got, want)
		}
		if _, opened := m.Stats(); opened != 1 {
			t.Errorf("registered sessions = %d, want 1", opened)
		}
		m.Touch(l.ID)
		if m.strong.touches(l.ID) == 0 {
			t.Error("Touch did not reach the replicated tree")
		}
	})
}

// Another member may have taken over the session's ephemerals while the client was detached.
func TestReattachReopensSessionInEventualTier(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		m.mustCreate(l.ID, "/services/1")
		m.Detach(l)
		if at, _ := m.Heard(l.ID); !at.IsZero() {
			t.Errorf("last contact of a detached session = %v, want zero", at)
		}
		before := len(m.eventual.log)
		m.mustAttach(l)
		at, _ := m.Heard(l.ID)
		if log := m.eventual.log[before:]; at.IsZero() ||
			!slices.Equal(log, []string{"openSession "}) {
			t.Errorf("after Attach, the eventual tier received %q and last contact = %v; want openSession and a time", log, at)
		}
	})
}

func TestConcurrentCreatesWaitForRegistration(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		m.strong.beforeOpen = func(tiers.SessionID) {
			for range 1000 { // give the other creates a chance to overtake
				runtime.Gosched()
			}
		}
		for range 10 {
			l, _ := m.open(10 * time.Second)
			var creates sync.WaitGroup
			for i := range 4 {
				creates.Go(func() {
					if _, err := m.create(l.ID, fmt.Sprintf("/locks/%d", i)).Wait(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			creates.Wait()
		}
	})
}

func TestFailedRegistrationIsRetried(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(10 * time.Second)
		m.strong.setDown(tiers.ErrUnavailable)
		r, err := m.create(l.ID, "/locks/1").Wait(t.Context())
		wantErr(t, err, tiers.ErrUnavailable)
		if len(r.Results) != 1 || r.Results[0].Err == nil {
			t.Errorf("receipt = %+v, want one failed result", r)
		}
		m.strong.setDown(nil)
		m.mustCreate(l.ID, "/locks/1")
		h.expectDisconnect(t, nil)
	})
}

// Once a session is registered in the Raft log, its member does not expire it locally, but waits
// for the leader's decision.
func TestOnlyLogExpiresRegisteredSession(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(5 * time.Second)
		m.mustCreate(l.ID, "/locks/1")
		m.mustCreate(l.ID, "/services/1")
		advance(time.Minute) // only the leader may expire the silent session
		h.expectDisconnect(t, nil)
		c.expire(l.ID)
		h.expectDisconnect(t, tiers.ErrSessionExpired)
		if m.eventual.has(l.ID) {
			t.Error("the expired session is still open in the eventual tier")
		}
	})
}

func TestSafeUntilIsOneTimeoutAfterRegistrationOrLastRenewal(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		if at := m.SafeUntil(l.ID); !at.IsZero() {
			t.Errorf("SafeUntil() without ephemerals = %v, want zero", at)
		}
		advance(time.Second)
		opened := time.Now()
		m.mustCreate(l.ID, "/locks/1")
		if got := m.SafeUntil(l.ID); !got.Equal(opened.Add(l.Timeout)) {
			t.Errorf("SafeUntil() = registration + %v, want + %v", got.Sub(opened), l.Timeout)
		}
		advance(time.Second)
		m.strong.mu.Lock()
		m.strong.renewed[l.ID] = time.Now()
		m.strong.mu.Unlock()
		if got := m.SafeUntil(l.ID); got.Sub(opened) != l.Timeout+time.Second {
			t.Errorf("SafeUntil() after a renewal = registration + %v, want + %v", got.Sub(opened),
				l.Timeout+time.Second)
		}
	})
}

func TestCloseEndsSessionInEveryTier(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		for _, paths := range [][]string{{}, {"/services/a"}, {"/locks/a"}, {"/locks/a", "/services/a"}} {
			l, h := m.open(10 * time.Second)
			for _, p := range paths {
				m.mustCreate(l.ID, p)
			}
			r, err := m.Close(t.Context(), l).Wait(t.Context())
			if err != nil || r.Zxid == 0 {
				t.Errorf("owner of %q: Close() = %+v, %v; want a zxid", paths, r, err)
			}
			h.expectDisconnect(t, nil) // Close does not disconnect its caller
			if _, live := c.hostOf(l.ID); live || m.eventual.has(l.ID) {
				t.Errorf("owner of %q: the session is still open in a tier after Close", paths)
			}
			if _, err := m.Close(t.Context(), l).Wait(t.Context()); err != nil {
				t.Errorf("owner of %q: second Close() = %v, want nil", paths, err)
			}
			_, _, err = m.attach(l)
			wantErr(t, err, tiers.ErrSessionExpired)
			_, err = m.create(l.ID, "/locks/b").Wait(t.Context())
			wantErr(t, err, tiers.ErrSessionExpired)
		}
		if all, _ := m.Stats(); all != 0 {
			t.Errorf("sessions = %d, want 0", all)
		}
	})
}

func TestOnlyLocalSessionClosesWithoutQuorum(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		local, _ := m.open(10 * time.Second)
		registered, _ := m.open(10 * time.Second)
		m.mustCreate(registered.ID, "/locks/1")
		m.strong.setDown(tiers.ErrUnavailable)
		if _, err := m.Close(t.Context(), local).Wait(t.Context()); err != nil {
			t.Error(err)
		}
		_, err := m.Close(t.Context(), registered).Wait(t.Context())
		wantErr(t, err, tiers.ErrUnavailable)
		m.strong.setDown(nil)
		m.mustAttach(registered)
	})
}

func TestStopRejectsCallsAndKeepsSessions(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(10 * time.Second)
		registered, _ := m.open(10 * time.Second)
		m.mustCreate(registered.ID, "/locks/1")
		m.Stop()
		h.expectDisconnect(t, nil)
		if _, live := c.hostOf(registered.ID); !live {
			t.Error("Stop ended a registered session, want it kept")
		}
		_, err := m.Open(t.Context(), time.Second, nil)
		wantErr(t, err, tiers.ErrClosed)
		_, _, err = m.attach(l)
		wantErr(t, err, tiers.ErrClosed)
		_, err = m.Close(t.Context(), l).Wait(t.Context())
		wantErr(t, err, tiers.ErrClosed)
		_, err = m.create(l.ID, "/locks/1").Wait(t.Context())
		wantErr(t, err, tiers.ErrClosed)
		c.expire(registered.ID)
		synctest.Wait()
	})
}

func TestProcessPauseDoesNotExpireSessions(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(5 * time.Second)
		m.open(5 * time.Second)
		// A blocked disconnect callback stops the manager's ticks, which simulates a paused process.
		hang := make(chan struct{})
		stuck, err := m.Open(t.Context(), 5*time.Second, func(error) { <-hang })
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Attach(t.Context(), stuck.ID, stuck.Password[:], 5*time.Second,
			func(error) {}); err != nil {
			t.Fatal(err)
		}
		advance(20 * time.Second)
		close(hang)
		h.expectDisconnect(t, nil)
		advance(2 * time.Second)
		m.Touch(l.ID)
		advance(4 * time.Second)
		h.expectDisconnect(t, nil)
		advance(3 * time.Second)
		h.expectDisconnect(t, tiers.ErrSessionExpired)
	})
}
