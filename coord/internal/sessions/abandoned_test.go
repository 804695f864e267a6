package sessions_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// occupy keeps the session table busy with another client's attach until release is called.
func (m *member) occupy() (release func()) {
	other, _ := m.open(maxTimeout)
	m.mustCreate(other.ID, "/services/busy")
	released := make(chan struct{})
	m.eventual.beforeOpen = sync.OnceFunc(func() { <-released })
	go m.attachAll(other)
	synctest.Wait()
	return func() { close(released) }
}

// keepAlive sends a heartbeat every second, for twice the session's timeout.
func (m *member) keepAlive(l tiers.Lease) {
	for range 2 * l.Timeout / time.Second {
		m.Touch(l.ID)
		advance(time.Second)
	}
}

// reconnect is a client that abandons its attach at one member, and resumes at another.
type reconnect struct {
	*cluster
	home, abandoned, host *member
	lease                 tiers.Lease
	connection            sideband.Connection // zero for a client's own handshakes
}

func (r *reconnect) attachAt(m *member) (err error) {
	m.AttachAll(r.t.Context(), []sideband.ResumeRequest{{
		ID: r.lease.ID, Password: r.lease.Password[:], Timeout: r.lease.Timeout,
		Connection: r.connection, Disconnect: func(error) {},
		Done: func(result sideband.ResumeResult) { err = result.Err },
	}})
	return err
}

// attach executes the request that the client abandons.
func (r *reconnect) attach() { r.attachAt(r.abandoned) }

// resume attaches the client at the host.
func (r *reconnect) resume() { wantErr(r.t, r.attachAt(r.host), nil) }

// Each case leaves one copy of the session at the host, and one at the abandoned member. The
// timeout of the second must not end the session.
func TestAbandonedAttachLeavesSessionAlive(t *testing.T) {
	// waitForTurn delays the attaches until the client has resumed.
	waitForTurn := func(r *reconnect, attaches int) {
		r.home.stop()
		release := r.abandoned.occupy()
		for range attaches {
			go r.attach()
		}
		advance(3 * time.Second)
		writer, _ := r.host.open(maxTimeout)
		r.host.mustCreate(writer.ID, "/locks/a") // the host now refuses the older request
		r.resume()
		release()
		synctest.Wait()
		r.home.start()
	}
	// whileHostIsBusy runs f after the host has queried the members, and before it has the session.
	whileHostIsBusy := func(r *reconnect, f func()) {
		r.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		var client sync.WaitGroup
		client.Go(r.resume)
		advance(time.Millisecond)
		release := r.host.occupy()
		advance(100 * time.Millisecond)
		r.net.SetDelay(0, 0)
		f()
		release()
		client.Wait()
	}
	cases := map[string]func(*reconnect){
		"waits for its turn": func(r *reconnect) { waitForTurn(r, 1) },
		"is sent twice":      func(r *reconnect) { waitForTurn(r, 2) },
		"is given up within milliseconds": func(r *reconnect) {
			r.net.SetDelay(time.Millisecond, time.Millisecond)
			go r.attach()
			synctest.Wait()
			release := r.abandoned.occupy()
			advance(20 * time.Millisecond)
			r.resume()
			release()
		},
		"arrives late and runs quickly": func(r *reconnect) { whileHostIsBusy(r, r.attach) },
		"arrives late at a member that lags": func(r *reconnect) {
			whileHostIsBusy(r, func() {
				r.abandoned.strong.setDown(tiers.ErrUnavailable)
				r.attach()
				r.abandoned.Touch(r.lease.ID) // a ZooKeeper server awaits the lease
				r.abandoned.strong.setDown(nil)
			})
		},
		"arrives at the previous host after a partition": func(r *reconnect) {
			wantErr(r.t, r.attachAt(r.abandoned), nil)
			r.abandoned.Touch(r.lease.ID)
			r.abandoned.strong.setReadOnly(true)
			r.setAway(r.abandoned, true)
			advance(3 * time.Second)
			r.resume()
			r.abandoned.strong.setReadOnly(false)
			r.setAway(r.abandoned, false)
			advance(4 * time.Second)
			r.attach()
		},
	}
	senders := map[string]sideband.Connection{"handshake": {}, "agent's failover": {AsOf: 1}}
	for name, abandon := range cases {
		for sender, connection := range senders {
			t.Run(name+"/"+sender, func(t *testing.T) {
				runCluster(t, 3, func(t *testing.T, c *cluster) {
					r := &reconnect{
						cluster: c, home: c.members[0], abandoned: c.members[1], host: c.members[2],
						connection: connection,
					}
					r.lease, _ = r.home.open(10 * time.Second)
					abandon(r)
					synctest.Wait()
					for _, m := range []*member{r.abandoned, r.host} {
						if _, found := m.Hosted(r.lease.ID); !found {
							t.Fatalf("member %s has no copy of the session, want one", m.name)
						}
					}
					r.host.keepAlive(r.lease)
					r.host.crash()
					if _, _, err := r.home.attach(r.lease); err != nil {
						t.Errorf("attach after the host's crash = %v, want success", err)
					}
				})
			})
		}
	}
}

// The previous host has dropped the session, and the new one cannot complete the attach.
func TestAttachCanceledAfterHandoverLeavesSessionAlive(t *testing.T) {
	for name, index := range map[string]int{"at its home": 0, "at another member": 2} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				from, to := c.members[1], c.members[index]
				l, _ := c.members[0].open(10 * time.Second)
				_, previous := from.mustAttach(l)
				c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				ctx, cancel := context.WithCancel(t.Context())
				failed := make(chan error, 1)
				go func() {
					_, err := to.Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
					failed <- err
				}()
				synctest.Wait()
				release := to.occupy()
				advance(100 * time.Millisecond)
				previous.expectDisconnect(t, tiers.ErrSessionMoved)
				cancel()
				release()
				wantErr(t, <-failed, tiers.ErrUnavailable)
				from.mustAttach(l)
			})
		})
	}
}

func TestAttachCanceledBeforeItsTurnKeepsHolder(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, h := m.open(10 * time.Second)
		time.AfterFunc(2*time.Second, m.occupy())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := m.Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
		wantErr(t, err, tiers.ErrUnavailable)
		h.expectDisconnect(t, nil)
	})
}

func TestMovedSessionExpiresOnlyAfterHeartbeat(t *testing.T) {
	attach := func(m *member, l tiers.Lease) { m.mustAttach(l) }
	touch := func(m *member, l tiers.Lease) { m.Touch(l.ID) }
	type step = func(*member, tiers.Lease)
	for name, x := range map[string]struct {
		steps []step
		want  error
	}{
		"no heartbeat":             {[]step{attach}, nil},
		"two attaches":             {[]step{attach, attach}, nil},
		"heartbeat":                {[]step{attach, touch}, tiers.ErrSessionExpired},
		"attach after a heartbeat": {[]step{attach, touch, attach}, tiers.ErrSessionExpired},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				home, host := c.members[0], c.members[1]
				l, _ := home.open(5 * time.Second)
				for _, step := range x.steps {
					step(host, l)
				}
				advance(l.Timeout + 2*tick)
				if _, found := host.Hosted(l.ID); found {
					t.Error("the host has the session after its timeout, want it removed")
				}
				_, _, err := home.attach(l)
				wantErr(t, err, x.want)
			})
		})
	}
}
