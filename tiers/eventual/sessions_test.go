package eventual

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

const id = tiers.SessionID(1)

// record returns m's record for path, or the zero Record.
func (m *member) record(path string) (r crdt.Record) {
	m.tier.view.mu.RLock()
	defer m.tier.view.mu.RUnlock()
	if x := m.tier.view.records.Get(path); x != nil {
		r = *x
	}
	return r
}

// A client moves to the other side of a partition. Its previous host expires the session later, so
// that tombstone has the higher clock, but the new host's records win.
func TestNewHostWinsOverLaterExpiryOnPreviousHost(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		a.do(t, id, open(10*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		for _, m := range c.members {
			c.until("the znode reaches all members", func() bool { return m.has(t, "/services/e") })
		}
		c.net.Partition([]string{a.ip}, []string{b.ip, x.ip})
		b.do(t, id, open(10*time.Second))
		b.do(t, id, create("/services/f", tiers.Ephemeral))
		defer b.keepAlive(id)()
		c.until("m1 expires the session", func() bool { return !a.has(t, "/services/e") })
		<-time.After(time.Minute)
		c.net.Heal()
		for _, m := range c.members {
			c.until("all members have the records of the new host", func() bool {
				return m.has(t, "/services/e") && m.has(t, "/services/f") &&
					m.record("/services/e").Host == b.tier.origin
			})
		}
		// The session can return to the member that expired it.
		a.do(t, id, open(10*time.Second))
		defer a.keepAlive(id)()
		for _, m := range c.members {
			c.until("m1 is the host on all members", func() bool {
				return m.record("/services/f").Host == a.tier.origin
			})
		}
		c.until("m2 rejects the session", func() bool {
			_, err := tiers.Do(t.Context(), b.tier,
				tiers.Txn{Session: id, Ops: []tiers.Op{create("/services/g", tiers.Ephemeral)}})
			return errors.Is(err, tiers.ErrSessionExpired)
		})
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		for _, m := range c.members {
			c.until("both ephemerals are deleted", func() bool {
				return !m.has(t, "/services/e") && !m.has(t, "/services/f")
			})
		}
	})
}

// An ephemeral that reaches the session's new host late is adopted if the session is live, and
// deleted if it is closed.
func TestLateRecordsFollowSessionState(t *testing.T) {
	for name, end := range map[string]bool{"live": false, "ended": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				a, b := c.members[0], c.members[1]
				a.do(t, id, open(time.Hour))
				c.net.Partition([]string{a.ip}, []string{b.ip, c.members[2].ip})
				a.do(t, id, create("/services/late", tiers.Ephemeral))
				<-time.After(time.Millisecond) // so that the move has the later timestamp
				b.do(t, id, open(time.Hour))
				if end {
					b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
				}
				c.net.Heal()
				for _, m := range c.members {
					c.until("the record matches the session state", func() bool {
						if r := m.record("/services/late"); end {
							return r.Deleted && !m.has(t, "/services/late")
						} else {
							return r.Host == b.tier.origin && m.has(t, "/services/late")
						}
					})
				}
			})
		})
	}
}

// After a member restarts, its previous ephemerals expire after the session timeout unless their
// sessions reconnect.
func TestRestartedHostExpiresSessionsThatDoNotReconnect(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		const timeout = 20 * time.Second
		for i, path := range []string{"/services/lost", "/services/back"} {
			s := tiers.SessionID(1 + i)
			a.do(t, s, open(timeout))
			a.do(t, s, create(path, tiers.Ephemeral))
			c.until("the znode reaches m2", func() bool { return b.has(t, path) })
		}
		c.stop(a)
		c.start(a)
		started := time.Now()
		c.until("m1 has both ephemerals", func() bool {
			return a.has(t, "/services/lost") && a.has(t, "/services/back")
		})
		a.do(t, 2, open(timeout))
		defer a.keepAlive(2)()
		for _, m := range c.members {
			c.until("/services/lost expires", func() bool { return !m.has(t, "/services/lost") })
		}
		if d := time.Since(started); d < timeout || d > timeout+10*time.Second {
			t.Errorf("ephemeral expired after %v, want 20s to 30s", d)
		}
		<-time.After(timeout)
		for _, m := range c.members {
			if !m.has(t, "/services/back") {
				t.Errorf("%s lost the ephemeral of the reconnected session", m.name)
			}
		}
	})
}

func TestReconnectedHostRestoresItsEphemerals(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		defer a.keepAlive(id)()
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/e", tiers.ScopePersistent, watcher(events)); err != nil {
			t.Fatal(err)
		}
		c.net.Partition([]string{a.ip}, []string{b.ip, x.ip})
		c.until("m2 hides the ephemeral", func() bool { return !b.has(t, "/services/e") })
		if !a.has(t, "/services/e") {
			t.Error("the host removed its own ephemeral")
		}
		c.net.Heal()
		c.until("the znode reappears on m2", func() bool { return b.has(t, "/services/e") })
		for _, want := range []tiers.EventType{tiers.NodeDeleted, tiers.NodeCreated} {
			if e := <-events; e.Type != want {
				t.Errorf("event = %v, want %v", e.Type, want)
			}
		}
		// The host also overrides a tombstone that another member wrote to expire the session.
		r := a.record("/services/e")
		tombstone := &crdt.Record{Path: r.Path, Epoch: r.Epoch, Clock: r.Clock + 1<<40,
			Origin: crdt.Origin{Name: "gone", Incarnation: 1}, Seq: 1,
			Deleted: true, Session: r.Session, Host: r.Host, Attached: r.Attached}
		x.tier.replicator.mergeAndLearn([]*crdt.Record{tombstone}, nil)
		if x.has(t, "/services/e") {
			t.Fatal("the tombstone did not remove the znode")
		}
		for _, m := range c.members {
			c.until("the host's record replaces the tombstone", func() bool {
				return m.has(t, "/services/e") && m.record("/services/e").Clock > tombstone.Clock
			})
		}
		// A client's delete is permanent.
		x.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: "/services/e", Version: tiers.AnyVersion})
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			if m.has(t, "/services/e") {
				t.Errorf("%s still has the deleted znode", m.name)
			}
		}
	})
}

// The update comes from a partitioned member that has not received the session's close.
func TestSetDataDoesNotResurrectEphemeralOfClosedSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, x := c.members[0], c.members[2]
		a.do(t, id, open(time.Hour))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m3", func() bool { return x.has(t, "/services/e") })
		c.net.Partition([]string{a.ip, c.members[1].ip}, []string{x.ip})
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		<-time.After(time.Second)
		x.do(t, 0, tiers.Op{Kind: tiers.OpSetData, Path: "/services/e", Data: []byte("late"),
			Version: tiers.AnyVersion})
		c.net.Heal()
		for _, m := range c.members {
			c.until("m1's tombstone wins on all members", func() bool {
				return !m.has(t, "/services/e") && m.record("/services/e").Origin.Name == "m1"
			})
		}
		<-time.After(time.Minute)
		for _, m := range c.members {
			if m.has(t, "/services/e") {
				t.Errorf("the ephemeral reappeared on %s", m.name)
			}
		}
	})
}

func TestMovedAndClosedSessionsLeaveNoState(t *testing.T) {
	longtest.Require(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		for i := range 20 {
			s := tiers.SessionID(i + 1)
			a.do(t, s, open(time.Minute))
			a.do(t, s, create("/services/e", tiers.Ephemeral))
			c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
			b.do(t, s, open(time.Minute))
			c.until("m1 records m2 as the host", func() bool {
				return a.record("/services/e").Host == b.tier.origin
			})
			b.do(t, s, tiers.Op{Kind: tiers.OpCloseSession})
			c.until("the znode is deleted", func() bool { return !a.has(t, "/services/e") })
		}
		<-time.After(endedRetention + 2*time.Minute)
		for _, m := range c.members {
			v, w := m.tier.view, m.tier.writer
			v.mu.Lock()
			if n := len(w.sessions) + len(w.ended) + len(w.moved) + v.owned.len() + len(v.hosted) + len(v.hidden); n != 0 {
				t.Errorf("%s: session tables = %v %v %v %v %v %v, want all empty",
					m.name, w.sessions, w.ended, w.moved, v.owned, v.hosted, v.hidden)
			}
			v.mu.Unlock()
		}
	})
}

// A client moves across a partition from a member whose clock is fast. The member that receives its
// heartbeats becomes the host of its ephemeral.
func TestSessionMovesFromMemberWithFastClock(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip, c.members[2].ip})
		a.tier.view.mu.Lock()
		a.tier.view.records.Tick(millisToClock(time.Now().Add(20 * time.Second).UnixMilli()))
		a.tier.view.mu.Unlock()
		a.do(t, id, open(15*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		<-time.After(3 * time.Second)
		b.do(t, id, open(15*time.Second))
		defer b.keepAlive(id)()
		c.net.Heal()
		<-time.After(time.Minute)
		for _, m := range c.members {
			if r := m.record("/services/e"); r.Host != b.tier.origin || !m.has(t, "/services/e") {
				t.Errorf("%s: record = %+v, want visible and hosted by m2", m.name, r)
			}
		}
	})
}
