package eventual

import (
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// decisions is a Register in memory that all members share.
type decisions struct {
	mu     sync.Mutex
	lives  map[tiers.SessionID]Life // guarded by mu
	silent bool                     // there is no majority; guarded by mu
	listed int                      // guarded by mu
	heard  bool                     // all clients are, at this moment; guarded by mu
}

func (d *decisions) Life(id tiers.SessionID) Life {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lives[id]
}

func (d *decisions) Heard(tiers.SessionID) (at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.heard {
		at = time.Now()
	}
	return at
}

func (d *decisions) Decides() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.silent
}

func (d *decisions) List(id tiers.SessionID, _ time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listed++
	d.lives[id] = LifeLive
}

func (d *decisions) set(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// inRegister runs f with a cluster of n members whose sessions a Register decides about.
func inRegister(t *testing.T, n int, f func(t *testing.T, c *cluster, d *decisions)) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		d := &decisions{lives: make(map[tiers.SessionID]Life)}
		f(t, newCluster(t, n, func(cfg *Config) {
			cfg.Register, cfg.Expire, cfg.Dir = d, false, filepath.Join(disks, cfg.Name)
		}), d)
	})
}

// What belongs to a dead member stays until its session has ended, and then goes for good: whatever
// gossip thinks of the majority.
func TestTheRegisterDecidesWhoIsGone(t *testing.T) {
	inRegister(t, 3, func(t *testing.T, c *cluster, d *decisions) {
		a, b, x := c.members[0], c.members[1], c.members[2]
		d.set(func() { d.lives[id] = LifeLive })
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		for _, m := range c.members {
			c.until("all have it", func() bool { return m.has(t, "/services/e") })
		}
		c.stop(a)
		c.stop(b) // gossip has no majority any more
		<-time.After(time.Minute)
		if !x.has(t, "/services/e") {
			t.Error("it is gone, and its session lives")
		}
		d.set(func() { d.lives[id] = LifeEnded })
		<-time.After(time.Second)
		if x.has(t, "/services/e") {
			t.Error("it outlives its session")
		}
		c.until("it is buried", func() bool { return x.record("/services/e").Deleted })
		c.net.Partition([]string{a.ip}, []string{x.ip})
		c.start(a) // its disk says that the instance lives
		synctest.Wait()
		if a.has(t, "/services/e") {
			t.Error("a dead instance is back at a member that starts")
		}
	})
}

// What an ended session has written on the other side of a cut is not shown on this one, not even
// for a moment.
func TestRecordsOfTheDeadAreNotShown(t *testing.T) {
	inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		d.set(func() { d.lives[id] = LifeEnded })
		heard := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/e", tiers.ScopePersistent, watcher(heard)); err != nil {
			t.Fatal(err)
		}
		c.net.Heal()
		c.until("b has heard of it", func() bool { return b.record("/services/e").Path != "" })
		if len(heard) > 0 {
			t.Errorf("its watchers were told: %+v", <-heard)
		}
	})
}

// A member that was given up, and hears of that before the Register, does not insist.
func TestTheGivenUpDoesNotInsist(t *testing.T) {
	inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("b has it", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		d.set(func() { d.lives[id] = LifeEnded })
		c.until("b buries it", func() bool { return b.record("/services/e").Deleted })
		c.net.Heal()
		c.until("a takes it on", func() bool { return a.record("/services/e").Deleted })
		<-time.After(5 * time.Second)
		if r := a.record("/services/e"); !r.Deleted || r.Origin != b.tier.origin {
			t.Errorf("a has written again: %+v", r)
		}
	})
}

// A session that the Register does not know is listed once its member has been away for its
// timeout; without a majority it is kept.
func TestOrphansAreListed(t *testing.T) {
	longtest.Require(t)
	inRegister(t, 3, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("b has it", func() bool { return b.has(t, "/services/e") })
		d.set(func() { d.silent = true })
		c.stop(a)
		<-time.After(time.Hour)
		if !b.has(t, "/services/e") || d.listed > 0 {
			t.Errorf("without a majority: shown %v, listed %d times", b.has(t, "/services/e"), d.listed)
		}
		if k := b.tier.Kept(); len(k) != 1 || k[0].Member != a.name || k[0].Znodes != 1 {
			t.Errorf("it says that this is kept: %+v", k)
		}
		d.set(func() { d.silent = false })
		if k := b.tier.Kept(); k != nil {
			t.Errorf("with a majority it says that this is kept: %+v", k)
		}
		<-time.After(time.Second)
		if !b.has(t, "/services/e") || d.listed == 0 { // two members may have been due
			t.Errorf("with a majority: shown %v, listed %d times", b.has(t, "/services/e"), d.listed)
		}
	})
}

// A client whose session has ended registers again at once: what is left of the old one is in no
// create's way, and the old session can do nothing.
func TestAnEndedSessionIsInNobodysWay(t *testing.T) {
	inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("b has it", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		d.set(func() { d.lives[id] = LifeEnded })
		b.do(t, 2, open(5*time.Second))
		b.do(t, 2, create("/services/e", tiers.Ephemeral))
		for _, op := range []tiers.Op{open(time.Second), create("/services/f", tiers.Ephemeral), create("/services/f", tiers.Persistent)} {
			_, err := tiers.Do(t.Context(), a.tier, tiers.Txn{Session: id, Ops: []tiers.Op{op}})
			if err == nil {
				t.Errorf("an ended session may %v", op.Kind)
			}
		}
		c.net.Heal()
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			v, err := m.tier.Read(t.Context(), tiers.Query{Path: "/services/e"})
			if err != nil || v.Stat.EphemeralOwner != 2 {
				t.Errorf("%s: %+v, %v", m.name, v.Stat, err)
			}
		}
	})
}

// Without a majority to end it, a silent session loses nothing for good: its znodes come back with
// it, at whatever member, also when all have started again.
func TestASuspendedSessionComesBack(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
				a, b := c.members[0], c.members[1]
				d.set(func() { d.silent, d.lives[id] = true, LifeLive })
				a.do(t, id, open(5*time.Second))
				a.do(t, id, create("/services/e", tiers.Ephemeral))
				a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
				for _, m := range c.members {
					c.until("it is gone", func() bool { return m.record("/services/e").Deleted })
				}
				if restart {
					<-time.After(time.Second)
					c.stop(a)
					c.stop(b)
					c.start(b)
				}
				b.do(t, id, open(5*time.Second))
				v, err := b.tier.Read(t.Context(), tiers.Query{Path: "/services/e", Want: tiers.WantData})
				if err != nil || string(v.Data) != "/services/e" || v.Stat.EphemeralOwner != id {
					t.Errorf("%+v, %v", v, err)
				}
				d.set(func() { d.lives[id] = LifeEnded })
				b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
				if r := b.record("/services/e"); !r.Deleted || suspended(&r) {
					t.Errorf("a session that has ended leaves %+v", r)
				}
			})
		})
	}
}

// A session was at another member for a while, across a cut, where it has created something and
// then fallen silent. The member that has it by the word of the Register takes over all that it
// left.
func TestAVisitAcrossACut(t *testing.T) {
	here := make(map[string]*decisions)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) {
			here[cfg.Name] = &decisions{lives: map[tiers.SessionID]Life{id: LifeLive}}
			cfg.Register, cfg.Expire = here[cfg.Name], false
		})
		a, b := c.members[0], c.members[1]
		here[b.name].lives[id] = LifeHere
		b.do(t, id, open(5*time.Second))
		b.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("a has it", func() bool { return a.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		here[a.name].set(func() { here[a.name].silent = true })
		a.do(t, id, open(5*time.Second))
		a.do(t, id, create("/services/f", tiers.Ephemeral))
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		c.net.Heal()
		here[a.name].set(func() { here[a.name].silent = false })
		for _, m := range c.members {
			c.until("all is back", func() bool { return m.has(t, "/services/e") && m.has(t, "/services/f") })
		}
		<-time.After(time.Second)
		for _, path := range []string{"/services/e", "/services/f"} {
			if r := a.record(path); r.Host != b.tier.origin {
				t.Errorf("%s is hosted by %v", path, r.Host)
			}
		}
	})
}

// A client moves across a cut to a member whose clock is behind, and there is no majority. It keeps
// what it owns: the member that hears from it has it, whatever the clocks say.
func TestAMoveWithoutAMajority(t *testing.T) {
	tables := make(map[string]*decisions)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) {
			tables[cfg.Name] = &decisions{silent: true}
			cfg.Register, cfg.Expire = tables[cfg.Name], false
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
		tables[a.name].set(func() { tables[a.name].heard = true })
		c.net.Heal()
		c.until("b has heard of it", func() bool { return b.record("/services/e").Host == a.tier.origin })
		b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession}) // it was silent there
		for range 600 {
			<-time.After(10 * time.Millisecond)
			if h := c.holders("/services/e"); len(h) != 2 {
				t.Fatalf("it is shown by %v", h)
			}
		}
	})
}

// A client leaves a member across a cut, without a majority, and comes back before that member has
// missed it. There it has its znodes, with the latest data, whatever it left on the other side.
func TestThereAndBackWithoutAMajority(t *testing.T) {
	inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		d.set(func() { d.silent, d.lives[id] = true, LifeLive })
		a.do(t, id, open(10*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("b has it", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		b.do(t, id, open(10*time.Second))
		<-time.After(time.Second)
		a.do(t, id, open(10*time.Second))
		a.do(t, id, set("/services/e", "latest"))
		b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession}) // it was silent there
		c.net.Heal()
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			v, err := m.tier.Read(t.Context(),
				tiers.Query{Path: "/services/e", Want: tiers.WantData})
			host := m.record("/services/e").Host
			if err != nil || string(v.Data) != "latest" || host != a.tier.origin {
				t.Errorf("%s shows %q, %v, of %v", m.name, v.Data, err, host)
			}
		}
	})
}

// A member that has given a session up, without a majority, does not end what others have of it:
// the majority is back, and says that it lives.
func TestWhatLivesIsNotEnded(t *testing.T) {
	inRegister(t, 2, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		d.set(func() { d.silent, d.lives[id] = true, LifeLive })
		a.do(t, id, open(10*time.Second))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("b has it", func() bool { return b.has(t, "/services/e") })
		c.net.Partition([]string{a.ip}, []string{b.ip})
		a.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		<-time.After(time.Second)
		b.do(t, 0, set("/services/e", "later"))
		d.set(func() { d.silent = false })
		c.net.Heal()
		<-time.After(10 * time.Second)
		for _, m := range c.members {
			if !m.has(t, "/services/e") {
				t.Errorf("%s has ended it", m.name)
			}
		}
	})
}

// Half of the members are gone. The half that has the first by name gives their ephemerals up; the
// other one keeps what it can't know to be gone.
func TestHalfOfTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4)
		a, b, x, y := c.members[0], c.members[1], c.members[2], c.members[3]
		for i, m := range []*member{a, y} {
			s := tiers.SessionID(i + 1)
			m.do(t, s, open(5*time.Second))
			m.do(t, s, create("/services/"+m.name, tiers.Ephemeral))
			defer m.keep(s)()
			c.until("all have it", func() bool { return len(c.holders("/services/"+m.name)) == 4 })
		}
		c.net.Partition([]string{a.ip, b.ip}, []string{x.ip, y.ip})
		<-time.After(time.Minute)
		if b.has(t, "/services/m4") || !x.has(t, "/services/m1") {
			t.Errorf("m4's is shown by %v, m1's by %v", c.holders("/services/m4"), c.holders("/services/m1"))
		}
		if k := x.tier.Kept(); len(k) != 1 || k[0].Member != "m1" || k[0].Znodes != 1 ||
			b.tier.Kept() != nil {
			t.Errorf("m3 says that it keeps %+v, and m2 %+v", k, b.tier.Kept())
		}
		c.net.Heal()
		c.until("all is back", func() bool { return len(c.holders("/services/m4")) == 4 })
	})
}
