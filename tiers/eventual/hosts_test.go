package eventual

import (
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// fakeRegister is an in-memory Register that members can share.
type fakeRegister struct {
	mu        sync.Mutex
	lives     map[tiers.SessionID]Life // guarded by mu
	noQuorum  bool                     // guarded by mu
	listed    int                      // number of List calls; guarded by mu
	allActive bool                     // Heard returns the current time for every session; guarded by mu
}

func (d *fakeRegister) Life(id tiers.SessionID) Life {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lives[id]
}

func (d *fakeRegister) Heard(tiers.SessionID) (at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.allActive {
		at = time.Now()
	}
	return at
}

func (*fakeRegister) Closed(tiers.SessionID) bool { return false }

func (d *fakeRegister) Decides() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.noQuorum
}

func (d *fakeRegister) List(id tiers.SessionID, _ time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listed++
	d.lives[id] = LifeLive
}

func (d *fakeRegister) set(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// withRegister runs f with a cluster of n members that share a fakeRegister.
func withRegister(t *testing.T, n int, f func(t *testing.T, c *cluster, d *fakeRegister)) {
	disks := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		d := &fakeRegister{lives: make(map[tiers.SessionID]Life)}
		f(t, newCluster(t, n, func(cfg *Config) {
			cfg.Register, cfg.Expire, cfg.Dir = d, false, filepath.Join(disks, cfg.Name)
		}), d)
	})
}

// A dead member's ephemeral stays until the Register, the quorum's session table, expires its
// session. It is then deleted permanently, even if gossip has no majority.
func TestQuorumDecidesWhenEphemeralsOfDeadMemberExpire(t *testing.T) {
	withRegister(t, 3, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b, x := c.members[0], c.members[1], c.members[2]
		d.set(func() { d.lives[id] = LifeLive })
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		for _, m := range c.members {
			c.until("the znode reaches all members", func() bool { return m.has(t, "/services/e") })
		}
		c.stop(a)
		c.stop(b) // gossip has no majority any more
		<-time.After(time.Minute)
		if !x.has(t, "/services/e") {
			t.Error("the ephemeral of a live session was removed")
		}
		d.set(func() { d.lives[id] = LifeEnded })
		<-time.After(time.Second)
		if x.has(t, "/services/e") {
			t.Error("the ephemeral of an expired session is still visible")
		}
		c.until("m3 writes a tombstone", func() bool { return x.record("/services/e").Deleted })
		c.net.Partition([]string{a.ip}, []string{x.ip})
		c.start(a) // its journal still has the ephemeral
		synctest.Wait()
		if a.has(t, "/services/e") {
			t.Error("the expired ephemeral reappeared on the restarted member")
		}
	})
}

// An ephemeral that an expired session created across a partition is never visible, even briefly.
func TestRecordsOfExpiredSessionsAreNeverVisible(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		d.set(func() { d.lives[id] = LifeEnded })
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/e", tiers.ScopePersistent, watcher(events)); err != nil {
			t.Fatal(err)
		}
		c.net.Heal()
		c.until("m2 receives the record", func() bool { return b.record("/services/e").Path != "" })
		if len(events) > 0 {
			t.Errorf("got event %+v, want none", <-events)
		}
	})
}

// A member that receives a tombstone for its own session's ephemeral before its session table
// closes the session must not recreate the znode.
func TestHostAcceptsTombstoneOfExpiredSession(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		d.set(func() { d.lives[id] = LifeEnded })
		c.until("m2 writes a tombstone", func() bool { return b.record("/services/e").Deleted })
		c.net.Heal()
		c.until("m1 accepts the tombstone", func() bool { return a.record("/services/e").Deleted })
		<-time.After(5 * time.Second)
		if r := a.record("/services/e"); !r.Deleted || r.Origin != b.tier.origin {
			t.Errorf("record on m1 = %+v, want the tombstone from m2", r)
		}
	})
}

// A session that the quorum's session table (Register) lacks is added to it once its member has
// been unreachable for the session timeout. Without quorum, its ephemerals are kept and reported by
// Kept.
func TestOrphanedSessionsAreAddedToRegister(t *testing.T) {
	longtest.Require(t)
	withRegister(t, 3, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		d.set(func() { d.noQuorum = true })
		c.stop(a)
		<-time.After(time.Hour)
		if !b.has(t, "/services/e") || d.listed > 0 {
			t.Errorf("without quorum: visible = %v, List calls = %d; want true, 0",
				b.has(t, "/services/e"), d.listed)
		}
		if k := b.tier.Kept(); len(k) != 1 || k[0].Member != a.name || k[0].Znodes != 1 {
			t.Errorf("Kept() = %+v, want one znode of m1", k)
		}
		d.set(func() { d.noQuorum = false })
		if k := b.tier.Kept(); k != nil {
			t.Errorf("Kept() with quorum = %+v, want nil", k)
		}
		<-time.After(time.Second)
		if !b.has(t, "/services/e") || d.listed == 0 { // both members may call List
			t.Errorf("with quorum: visible = %v, List calls = %d; want true, at least 1",
				b.has(t, "/services/e"), d.listed)
		}
	})
}

// A client can register again immediately after its session expires, and the expired session can no
// longer write.
func TestCreateReplacesEphemeralOfExpiredSession(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		d.set(func() { d.lives[id] = LifeEnded })
		b.do(t, 2, open(5*time.Second))
		b.do(t, 2, create("/services/e", tiers.Ephemeral))
		for _, op := range []tiers.Op{open(time.Second), create("/services/f", tiers.Ephemeral),
			create("/services/f", tiers.Persistent)} {
			_, err := tiers.Do(t.Context(), a.tier, tiers.Txn{Session: id, Ops: []tiers.Op{op}})
			if err == nil {
				t.Errorf("%v in an expired session succeeded, want an error", op.Kind)
			}
		}
		c.net.Heal()
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			v, err := m.tier.Read(t.Context(), tiers.Query{Path: "/services/e"})
			if err != nil || v.Stat.EphemeralOwner != 2 {
				t.Errorf("%s: Read() = %+v, %v; want session 2 as owner", m.name, v.Stat, err)
			}
		}
	})
}

// Without quorum, an idle session is only suspended. Its ephemerals are restored when it reconnects
// to any member, even after all members restart.
func TestSuspendedSessionRegainsEphemerals(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
				a, b := c.members[0], c.members[1]
				d.set(func() { d.noQuorum, d.lives[id] = true, LifeLive })
				a.do(t, id, open(5*time.Second))
				a.do(t, id, create("/services/e", tiers.Ephemeral))
				a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
				for _, m := range c.members {
					c.until("the ephemeral is suspended", func() bool {
						return m.record("/services/e").Deleted
					})
				}
				if restart {
					<-time.After(time.Second)
					c.stop(a)
					c.stop(b)
					c.start(b)
				}
				b.do(t, id, open(5*time.Second))
				v, err := b.tier.Read(t.Context(),
					tiers.Query{Path: "/services/e", Want: tiers.WantData})
				if err != nil || string(v.Data) != "/services/e" || v.Stat.EphemeralOwner != id {
					t.Errorf("Read() = %+v, %v; want the original data and owner", v, err)
				}
				d.set(func() { d.lives[id] = LifeEnded })
				b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
				if r := b.record("/services/e"); !r.Deleted || suspended(&r) {
					t.Errorf("record after expiry = %+v, want a permanent tombstone", r)
				}
			})
		})
	}
}

// A session briefly moves across a partition, creates an ephemeral there and is suspended. The
// member that owns the session according to the Register adopts all its ephemerals.
func TestSessionOwnerAdoptsEphemeralsCreatedAcrossPartition(t *testing.T) {
	registers := make(map[string]*fakeRegister)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) {
			registers[cfg.Name] = &fakeRegister{lives: map[tiers.SessionID]Life{id: LifeLive}}
			cfg.Register, cfg.Expire = registers[cfg.Name], false
		})
		a, b := c.members[0], c.members[1]
		registers[b.name].lives[id] = LifeHere
		b.do(t, id, open(5*time.Second))
		b.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m1", func() bool { return a.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		registers[a.name].set(func() { registers[a.name].noQuorum = true })
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/f", tiers.Ephemeral))
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		c.net.Heal()
		registers[a.name].set(func() { registers[a.name].noQuorum = false })
		for _, m := range c.members {
			c.until("both ephemerals are visible", func() bool {
				return m.has(t, "/services/e") && m.has(t, "/services/f")
			})
		}
		<-time.After(time.Second)
		for _, path := range []string{"/services/e", "/services/f"} {
			if r := a.record(path); r.Host != b.tier.origin {
				t.Errorf("host of %s = %v, want m2", path, r.Host)
			}
		}
	})
}

// Without quorum, a client moves across a partition to a member whose clock is slow. The member
// that receives its heartbeats hosts its ephemerals, regardless of timestamps.
func TestSessionMovesToMemberWithSlowClockWithoutQuorum(t *testing.T) {
	registers := make(map[string]*fakeRegister)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) {
			registers[cfg.Name] = &fakeRegister{noQuorum: true}
			cfg.Register, cfg.Expire = registers[cfg.Name], false
			if cfg.Name == "m1" {
				cfg.Clock = func() time.Time { return time.Now().Add(-time.Hour) }
			}
		})
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		b.do(t, id, open(5*time.Second))
		b.do(t, id, create("/services/e", tiers.Ephemeral))
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		registers[a.name].set(func() { registers[a.name].allActive = true })
		c.net.Heal()
		c.until("m2 records m1 as the host", func() bool {
			return b.record("/services/e").Host == a.tier.origin
		})
		b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession}) // the session times out on m2
		for range 600 {
			<-time.After(10 * time.Millisecond)
			if h := c.membersWith("/services/e"); len(h) != 2 {
				t.Fatalf("znode is visible on %v, want both members", h)
			}
		}
	})
}

// Without quorum, a client moves across a partition and returns before its first member times it
// out. Its ephemeral keeps the latest data, although the other side suspended the session.
func TestSessionKeepsEphemeralsAcrossPartition(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		d.set(func() { d.noQuorum, d.lives[id] = true, LifeLive })
		a.do(t, id, open(10*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		b.do(t, id, open(10*time.Second))
		<-time.After(time.Second)
		a.do(t, id, open(10*time.Second))
		a.do(t, id, set("/services/e", "latest"))
		b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession}) // the session times out on m2
		c.net.Heal()
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			v, err := m.tier.Read(t.Context(),
				tiers.Query{Path: "/services/e", Want: tiers.WantData})
			host := m.record("/services/e").Host
			if err != nil || string(v.Data) != "latest" || host != a.tier.origin {
				t.Errorf("%s: data = %q, %v, host = %v; want latest, hosted by m1",
					m.name, v.Data, err, host)
			}
		}
	})
}

// A member that suspended a session without quorum must not delete its ephemerals on other members
// once the Register reports the session as live.
func TestSuspensionDoesNotDeleteEphemeralsOfLiveSession(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		d.set(func() { d.noQuorum, d.lives[id] = true, LifeLive })
		a.do(t, id, open(10*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		<-time.After(time.Second)
		b.do(t, 0, set("/services/e", "later"))
		d.set(func() { d.noQuorum = false })
		c.net.Heal()
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			if !m.has(t, "/services/e") {
				t.Errorf("%s deleted the ephemeral of a live session", m.name)
			}
		}
	})
}

// In an even split, the half with the first member by name removes the other half's ephemerals. The
// other half keeps all ephemerals.
func TestEvenSplitIsDecidedByFirstMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 4)
		a, b, x, y := c.members[0], c.members[1], c.members[2], c.members[3]
		for i, m := range []*member{a, y} {
			s := tiers.SessionID(i + 1)
			m.do(t, s, open(5*time.Second))
			m.do(t, s, create("/services/"+m.name, tiers.Ephemeral))
			defer m.keepAlive(s)()
			c.until("the znode reaches all members", func() bool {
				return len(c.membersWith("/services/"+m.name)) == 4
			})
		}
		c.net.Partition([]string{a.ip, b.ip}, []string{x.ip, y.ip})
		<-time.After(time.Minute)
		if b.has(t, "/services/m4") || !x.has(t, "/services/m1") {
			t.Errorf("m4's znode is visible on %v and m1's on %v, want the first hidden on m2 and the second kept on m3",
				c.membersWith("/services/m4"), c.membersWith("/services/m1"))
		}
		if k := x.tier.Kept(); len(k) != 1 || k[0].Member != "m1" || k[0].Znodes != 1 ||
			b.tier.Kept() != nil {
			t.Errorf("Kept() = %+v on m3 and %+v on m2, want one znode of m1 and nil", k, b.tier.Kept())
		}
		c.net.Heal()
		c.until("m4's znode is restored on all members", func() bool {
			return len(c.membersWith("/services/m4")) == 4
		})
	})
}

func TestLateRecordOfEndedSessionHidesItsOtherZnodes(t *testing.T) {
	withRegister(t, 2, func(t *testing.T, c *cluster, d *fakeRegister) {
		m, host := c.members[0], c.members[1].tier.origin
		m.merge(crdt.Record{Path: "/services/early", Session: int64(id), Host: host})
		d.set(func() { d.lives[id] = LifeEnded })
		m.merge(crdt.Record{Path: "/services/late", Session: int64(id), Host: host})
		if m.has(t, "/services/late") {
			t.Error("/services/late became visible after its session had ended, want it hidden")
		}
		m.do(t, id, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
		if m.has(t, "/services/early") {
			t.Error("/services/early exists after its session has ended, want it hidden")
		}
	})
}

// A leftover mark would make every periodic check visit all sessions of that host.
func TestObsoleteRecordOfEndedSessionLeavesNoHiddenMark(t *testing.T) {
	withRegister(t, 1, func(t *testing.T, c *cluster, d *fakeRegister) {
		m := c.members[0]
		d.set(func() { d.lives[id] = LifeEnded })
		m.merge(crdt.Record{Path: "/services/e", Session: int64(id), Host: remoteOrigin, Deleted: true})
		m.merge(crdt.Record{Path: "/services/e", Session: int64(id), Host: remoteOrigin, Clock: 1})
		v := m.tier.view
		v.mu.RLock()
		defer v.mu.RUnlock()
		if len(v.hidden) > 0 {
			t.Errorf("hidden sessions = %v, want none", v.hidden)
		}
	})
}
