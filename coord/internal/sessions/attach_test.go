package sessions_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestReattachAtSameMemberDisconnectsPreviousConnection(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, first := m.open(10 * time.Second)

		bad := l
		bad.Password[3] ^= 1
		_, _, err := m.attach(bad)
		wantErr(t, err, tiers.ErrBadPassword)
		_, err = m.Attach(t.Context(), l.ID, nil, l.Timeout, nil)
		wantErr(t, err, tiers.ErrBadPassword)
		first.expectDisconnect(t, nil)

		again, second := m.mustAttach(l)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		m.Detach(l) // a stale lease has no effect
		_, third := m.mustAttach(l)
		second.expectDisconnect(t, tiers.ErrSessionMoved)
		_, err = m.Close(t.Context(), again).Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionMoved)
		third.expectDisconnect(t, nil)
		if all, _ := m.Stats(); all != 1 {
			t.Errorf("sessions = %d, want 1", all)
		}
	})
}

func TestDetachedSessionSurvivesUntilTimeout(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, first := m.open(10 * time.Second)
		m.Detach(l)
		advance(9 * time.Second)
		_, second := m.mustAttach(l)
		first.expectDisconnect(t, nil)
		advance(9 * time.Second)
		second.expectDisconnect(t, nil)
		advance(2 * time.Second)
		second.expectDisconnect(t, tiers.ErrSessionExpired)
	})
}

func TestReattachPropagatesNewTimeout(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		m.mustCreate(l.ID, "/locks/1")
		m.mustCreate(l.ID, "/services/1")
		l.Timeout = 20 * time.Second
		m.mustAttach(l)
		if h, _ := c.hostOf(l.ID); h.timeout != 20*time.Second {
			t.Errorf("timeout in the replicated tree = %v, want 20s", h.timeout)
		}
		if got := m.eventual.sessions[l.ID]; got != 20*time.Second {
			t.Errorf("timeout in the eventual tree = %v, want 20s", got)
		}
	})
}

func TestLocalSessionIsHandedOverWithoutLogWrite(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		a, b, d := c.members[0], c.members[1], c.members[2]
		l, first := a.open(10 * time.Second)
		_, second := b.mustAttach(l)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		if !b.eventual.has(l.ID) {
			t.Error("the session is not open in the new host's eventual tier")
		}
		if len(b.strong.submitted()) != 0 {
			t.Errorf("the handover submitted %q, want no writes", b.strong.submitted())
		}
		_, err := a.create(l.ID, "/services/2").Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionMoved)
		_, err = a.Close(t.Context(), l).Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionMoved)

		_, third := d.mustAttach(l)
		second.expectDisconnect(t, tiers.ErrSessionMoved)
		_, back := a.mustAttach(l)
		third.expectDisconnect(t, tiers.ErrSessionMoved)
		a.mustCreate(l.ID, "/services/3")
		back.expectDisconnect(t, nil)
	})
}

// A session that ended at a member other than its home cannot be resumed, even after the home
// member restarts.
func TestEndedSessionStaysEndedAfterHomeRestart(t *testing.T) {
	for name, end := range map[string]func(*member, tiers.Lease){
		"closed": func(m *member, l tiers.Lease) { m.Close(m.c.t.Context(), l) },
		"expired": func(m *member, l tiers.Lease) {
			m.Touch(l.ID)
			advance(7 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				l, _ := c.members[0].open(5 * time.Second)
				l, _ = c.members[1].mustAttach(l)
				end(c.members[1], l)
				c.members[0].crash()
				c.members[0].start()
				for _, m := range c.members {
					_, _, err := m.attach(l)
					wantErr(t, err, tiers.ErrSessionExpired)
				}
			})
		})
	}
}

// A session that owns an ephemeral znode is registered in the Raft log. Attaching it at another
// member commits an entry, after which the previous member rejects its writes.
func TestRegisteredSessionMovesThroughLog(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, first := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		_, second := b.mustAttach(l)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		if h, _ := c.hostOf(l.ID); h.member != 2 {
			t.Errorf("host = member %d, want member 2", h.member)
		}
		b.mustCreate(l.ID, "/locks/2")
		if got := b.strong.submitted(); !slices.Equal(got,
			[]string{"openSession ", "create /locks/2"}) {
			t.Errorf("b submitted %q, want openSession and then the create", got)
		}
		_, err := a.create(l.ID, "/locks/3").Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionMoved)
		second.expectDisconnect(t, nil)
	})
}

// The log can move or expire a session after a member's move commits and before its Attach returns.
func TestAttachFailsIfMoveIsSuperseded(t *testing.T) {
	for name, want := range map[string]error{"by another move": tiers.ErrUnavailable,
		"by expiry": tiers.ErrSessionExpired} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				a, b := c.members[0], c.members[1]
				l, _ := a.open(10 * time.Second)
				a.mustCreate(l.ID, "/locks/1")
				b.strong.afterOpen = func(id tiers.SessionID) {
					if want == tiers.ErrSessionExpired {
						c.expire(id)
						return
					}
					a.strong.Submit(
						t.Context(),
						tiers.Txn{
							Session: id,
							Ops: []tiers.Op{
								{Kind: tiers.OpOpenSession, Timeout: 10 * time.Second},
							},
						},
					)
				}
				_, h, err := b.attach(l)
				wantErr(t, err, want)
				h.expectDisconnect(t, nil) // Attach reported the error instead
				if all, _ := b.Stats(); all != 0 {
					t.Errorf("sessions at the member that lost the session = %d, want 0", all)
				}
			})
		})
	}
}

func TestRegisteredSessionCannotMoveWithoutQuorum(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, first := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		b.strong.setDown(tiers.ErrUnavailable)
		_, _, err := b.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
		first.expectDisconnect(t, nil)
		// The same holds if this replica lags, and only the host knows that the session is
		// registered.
		b.strong.mu.Lock()
		b.strong.stale = true
		b.strong.mu.Unlock()
		_, _, err = b.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
		first.expectDisconnect(t, nil)
	})
}

func TestLocalSessionMovesWithoutQuorum(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, first := a.open(10 * time.Second)
		b.strong.setDown(tiers.ErrUnavailable)
		start := time.Now()
		b.mustAttach(l)
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("Attach took %v, want at most 2s", took)
		}
		first.expectDisconnect(t, tiers.ErrSessionMoved)
	})
}

func TestSessionWithPendingRegistrationMovesThroughLog(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, first := a.open(10 * time.Second)
		release := a.strong.hold()
		create := a.create(l.ID, "/locks/1")
		_, second := b.mustAttach(l)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		release() // the registration and the create commit after the move
		_, err := create.Wait(t.Context())
		wantErr(t, err, tiers.ErrSessionMoved)
		second.expectDisconnect(t, nil)
	})
}

func TestSessionExpiredByLogCannotBeAttached(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		c.expire(l.ID)
		for _, m := range []*member{a, b} {
			_, _, err := m.attach(l)
			wantErr(t, err, tiers.ErrSessionExpired)
		}
	})
}

func TestSessionExpiredAtNewHostCannotBeAttached(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(5 * time.Second)
		b.mustAttach(l)
		b.Touch(l.ID)
		advance(7 * time.Second) // the session expires at b; a knows only that it moved there
		for _, m := range c.members {
			_, _, err := m.attach(l)
			wantErr(t, err, tiers.ErrSessionExpired)
		}
	})
}

// If no member has recorded the end of a crashed host's session, it resumes with its ephemerals.
func TestSessionSurvivesHostCrash(t *testing.T) {
	for name, x := range map[string]struct {
		away             time.Duration // how long the host has been dead at the attach
		deathTimeUnknown bool          // gossip does not know the time of the crash
		moved            bool          // the session had moved from its home to the host
		homeRestarted    bool          // the home member has restarted since the move
	}{
		"recent crash":        {away: time.Second},
		"old crash":           {away: 11 * time.Second},
		"unknown crash time":  {away: time.Second, deathTimeUnknown: true},
		"moved, recent crash": {away: 9 * time.Second, moved: true},
		"moved, old crash":    {away: 11 * time.Second, moved: true},
		"moved, unknown time": {away: time.Second, moved: true, deathTimeUnknown: true},
		"home restarted":      {away: time.Second, moved: true, homeRestarted: true},
		"immediate attach":    {away: 0},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				home, host, other := c.members[0], c.members[0], c.members[2]
				l, _ := home.open(10 * time.Second)
				if x.moved {
					host = c.members[1]
					host.mustAttach(l)
				}
				if x.homeRestarted {
					home.crash()
					home.start()
				}
				host.crash()
				c.mu.Lock()
				c.deathTimeUnknown[host.name] = x.deathTimeUnknown
				c.mu.Unlock()
				advance(x.away)
				_, h := other.mustAttach(l)
				if !other.eventual.has(l.ID) {
					t.Error("the session is not open in the new host's eventual tier")
				}
				other.mustCreate(l.ID, "/locks/1")
				h.expectDisconnect(t, nil)
			})
		})
	}
}

func TestAttachSucceedsBeforeGossipDetectsCrash(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.stop() // its host now refuses connections
		b.mustAttach(l)
	})
}

func TestAttachFailsWhileHostIsUnreachable(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, first := a.open(10 * time.Second)
		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2"})
		start := time.Now()
		_, _, err := b.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("Attach took %v, want at most 2s", took)
		}
		first.expectDisconnect(t, nil)
		c.net.Heal()
		advance(100 * time.Millisecond)
		synctest.Wait()
		// The handover request may have arrived late. Either way, the session can be attached.
		b.mustAttach(l)
	})
}

func TestStoppingHostReportsUnavailableNotExpired(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.Manager.Stop() // its listener still responds
		_, _, err := b.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
	})
}

func TestSessionsSurviveHostRestart(t *testing.T) {
	for name, down := range map[string]time.Duration{"short": 3 * time.Second, "long": 12 * time.Second} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				a, b := c.members[0], c.members[1]
				here, _ := a.open(10 * time.Second)
				there, _ := a.open(10 * time.Second)
				registered, _ := a.open(10 * time.Second)
				a.mustCreate(registered.ID, "/locks/1")
				a.crash()
				advance(down)
				a.start()
				a.mustAttach(registered) // no member expired the sessions, however long the downtime
				a.mustAttach(here)
				b.mustAttach(there)
				fresh, _ := a.open(10 * time.Second)
				if fresh.ID == here.ID || fresh.ID == there.ID || fresh.ID == registered.ID {
					t.Errorf("session ID %v was reused after the restart", fresh.ID)
				}
			})
		})
	}
}

func TestNeverIssuedSessionIDIsExpired(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		// Anyone with the cluster's key can compute a password, so it does not prove that the
		// session exists.
		for _, parts := range [][3]uint32{{1, 1, 99}, {9, 1, 1}, {2, 7, 1}} {
			id, ok := tiers.NewSessionID(parts[0], parts[1], parts[2])
			if !ok {
				t.Fatalf("NewSessionID(%v) failed", parts)
			}
			_, _, err := a.attach(
				tiers.Lease{ID: id, Password: b.PasswordForTest(id), Timeout: 10 * time.Second},
			)
			wantErr(t, err, tiers.ErrSessionExpired)
		}
	})
}

func TestConcurrentAttachesLeaveOneHolder(t *testing.T) {
	for _, registered := range []bool{false, true} {
		run := func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				a, b := c.members[0], c.members[1]
				c.net.SetDelay(10*time.Millisecond, 20*time.Millisecond)
				l, first := a.open(10 * time.Second)
				if registered {
					a.mustCreate(l.ID, "/locks/1")
				}
				holders := make([]*holder, 3)
				var work sync.WaitGroup
				for i := range holders {
					work.Go(func() { _, holders[i] = b.mustAttach(l) })
				}
				work.Wait()
				first.expectDisconnect(t, tiers.ErrSessionMoved)
				attached := 0
				for _, h := range holders {
					if h.disconnectCause(t) == nil {
						attached++
					}
				}
				if attached != 1 {
					t.Errorf("attached holders = %d, want 1", attached)
				}
			})
		}
		if registered {
			t.Run("registered", run)
		} else {
			t.Run("local", run)
		}
	}
}

// The previous member gives up the session, but its response arrives after the deadline of Attach.
func TestAttachCanBeRetriedAfterSessionHandoverTimesOut(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		c.net.SetDelay(400*time.Millisecond, 400*time.Millisecond)
		l, first := a.open(20 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 1200*time.Millisecond)
		defer cancel()
		_, err := b.Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
		wantErr(t, err, tiers.ErrUnavailable)
		advance(2 * time.Second)
		first.expectDisconnect(t, tiers.ErrSessionMoved)
		c.net.SetDelay(0, 0)
		b.mustAttach(l)
	})
}

// The retry finds that the host refuses connections, so the session can be taken over.
func TestAttachRetriesIfHostStopsDuringHandover(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		warm, _ := a.open(10 * time.Second)
		b.mustAttach(warm) // establish the peer connection
		l, _ := a.open(10 * time.Second)
		c.net.SetDelay(100*time.Millisecond, 100*time.Millisecond)
		attached := make(chan error, 1)
		go func() {
			_, _, err := b.attach(l)
			attached <- err
		}()
		advance(50 * time.Millisecond)
		a.stop()
		if err := <-attached; err != nil {
			t.Error(err)
		}
	})
}

// A member that retries after a lost response gets the session again. A later request, or one from
// another member, does not.
func TestHandoverIsIdempotentForSameMember(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		a := c.members[0]
		l, _ := a.open(10 * time.Second)
		for _, x := range []struct {
			after time.Duration
			to    string
			held  bool
		}{{0, "B", true}, {time.Second, "B", true}, {0, "C", false}, {2 * time.Second, "B", false}} {
			advance(x.after)
			got, err := a.Give(l.ID, x.to, 0)
			if err != nil || got.Held != x.held || x.held && got.Timeout != l.Timeout ||
				!x.held && got.MovedTo != "B" {
				t.Errorf("Give(to %s) after %v = %+v, %v; want Held = %t", x.to, x.after, got, err, x.held)
			}
		}
	})
}
