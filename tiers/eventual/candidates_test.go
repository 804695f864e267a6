package eventual

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// stat returns the Stat of path on m, or the zero Stat if the read fails.
func (m *member) stat(t *testing.T, path string) tiers.Stat {
	t.Helper()
	v, err := m.tier.Read(t.Context(), tiers.Query{Path: path})
	if err != nil {
		return tiers.Stat{}
	}
	return v.Stat
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func set(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion}
}

// withDataDirs gives each member a data directory. Call it before newCluster, so that the
// directories are removed after the members stop.
func withDataDirs(t *testing.T) func(*Config) {
	dir := t.TempDir()
	return func(c *Config) { c.Dir = filepath.Join(dir, c.Name) }
}

// restart stops all members, starts them again and waits until they reconnect.
func (c *cluster) restart() {
	c.t.Helper()
	<-time.After(2 * flushOwn)
	for _, m := range c.members {
		c.stop(m)
	}
	for _, m := range c.members {
		c.start(m)
	}
	c.until("all members reconnect", func() bool {
		for _, m := range c.members {
			if len(m.tier.gossip.reachable()) != len(c.members)-1 {
				return false
			}
		}
		return true
	})
}

// Closing a session deletes only its own ephemeral, even if another session has concurrently
// recreated the path on another member.
func TestCloseSessionKeepsRecreatedEphemeral(t *testing.T) {
	const standby, owner = 1, 2
	for name, partitioned := range map[string]bool{"connected": false, "partitioned": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				a, b := c.members[0], c.members[1]
				b.do(t, standby, open(time.Hour))
				a.do(t, owner, open(time.Hour))
				a.do(t, owner, create("/services/e", tiers.Ephemeral))
				c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
				if partitioned {
					c.net.Partition([]string{a.ip}, []string{b.ip, c.members[2].ip})
				}
				b.do(t, standby, remove("/services/e"))
				b.do(t, standby, create("/services/e", tiers.Ephemeral))
				a.do(t, owner, tiers.Op{Kind: tiers.OpCloseSession})
				c.net.Heal()
				<-time.After(time.Minute)
				for _, m := range c.members {
					if s := m.stat(t, "/services/e"); s.EphemeralOwner != standby {
						t.Errorf("%s: Stat = %+v, want the standby session as owner", m.name, s)
					}
				}
				b.do(t, standby, tiers.Op{Kind: tiers.OpCloseSession})
				c.until("the znode is deleted with its session", func() bool {
					return !a.has(t, "/services/e")
				})
			})
		})
	}
}

// Two sessions create the same path during a partition. The later znode is visible after healing,
// and the earlier one reappears when the later one's session closes.
func TestHiddenEphemeralReappearsWhenWinnerCloses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip, c.members[2].ip})
		for i, m := range []*member{a, b} {
			m.do(t, tiers.SessionID(i+1), open(time.Hour))
			m.do(t, tiers.SessionID(i+1), create("/services/e", tiers.Ephemeral))
			<-time.After(10 * time.Millisecond)
		}
		events := make(chan tiers.Event, 10)
		if err := a.tier.AddWatch("/services/e", tiers.ScopeData, watcher(events)); err != nil {
			t.Fatal(err)
		}
		before := a.stat(t, "/services/e")
		c.net.Heal()
		for _, m := range c.members {
			c.until("all members show the znode of session 2", func() bool {
				return m.stat(t, "/services/e").EphemeralOwner == 2
			})
		}
		if e := <-events; e.Type != tiers.NodeDataChanged {
			t.Errorf("event on the losing member = %v, want NodeDataChanged", e)
		}
		both := a.stat(t, "/services/e")
		b.do(t, 2, tiers.Op{Kind: tiers.OpCloseSession})
		for _, m := range c.members {
			c.until("all members show the znode of session 1", func() bool {
				return m.stat(t, "/services/e").EphemeralOwner == 1
			})
		}
		after := a.stat(t, "/services/e")
		if both.Mzxid <= before.Mzxid || after.Mzxid <= both.Mzxid || after.Czxid <= both.Czxid ||
			after.Ctime != before.Ctime {
			t.Errorf("Stats = %+v, %+v, %+v; want increasing zxids and the original Ctime",
				before, both, after)
		}
		for _, m := range c.members {
			if s := m.stat(t, "/services/e"); s != after {
				t.Errorf("%s: Stat = %+v, want %+v", m.name, s, after)
			}
		}
		c.members[2].do(t, 0, remove("/services/e"))
		c.until("the deletion reaches m1", func() bool { return !a.has(t, "/services/e") })
	})
}

// If several sessions have created one path concurrently, only one record is visible. A delete
// removes the hidden records as well.
func TestDeleteRemovesAllCandidates(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		for i, m := range c.members {
			m.do(t, tiers.SessionID(i+1), open(time.Hour))
			m.do(t, tiers.SessionID(i+1), create("/services/e", tiers.Ephemeral))
			<-time.After(10 * time.Millisecond)
		}
		c.net.Heal()
		c.until("m1 has both candidates", func() bool {
			return a.stat(t, "/services/e").EphemeralOwner == 2
		})
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/e", tiers.ScopePersistent, watcher(events)); err != nil {
			t.Fatal(err)
		}
		a.do(t, 0, remove("/services/e"))
		if e := <-events; e.Type != tiers.NodeDeleted {
			t.Errorf("event on m2 = %v, want NodeDeleted", e)
		}
		for i, m := range c.members {
			m.do(t, tiers.SessionID(i+1), tiers.Op{Kind: tiers.OpCloseSession})
		}
		<-time.After(time.Minute)
		if a.has(t, "/services/e") || b.has(t, "/services/e") || len(events) != 0 {
			t.Errorf("znode reappeared or %d more events arrived, want neither", len(events))
		}
	})
}

// Zxids and Cversion converge on all members, never decrease, and survive a full restart and
// tombstone expiry.
func TestStatsConvergeAndNeverDecrease(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withDataDirs(t), keepTombstones, func(c *Config) { c.TombstoneAge = time.Minute })
		paths := []string{"/services", "/services/p", "/services/p/0", "/services/p/1", "/services/p/2"}
		last := make(map[string]tiers.Stat)
		check := func(phase string, grows bool) {
			t.Helper()
			var now map[string]tiers.Stat
			c.until("Stats converge "+phase, func() bool {
				all := make([]map[string]tiers.Stat, len(c.members))
				for i, m := range c.members {
					all[i] = make(map[string]tiers.Stat)
					for _, p := range paths {
						all[i][p] = m.stat(t, p)
					}
				}
				now = all[0]
				return maps.Equal(all[0], all[1]) && maps.Equal(all[0], all[2])
			})
			for p, s := range now {
				prev := last[p]
				if s == (tiers.Stat{}) || prev == (tiers.Stat{}) {
					continue
				}
				if s.Mzxid < prev.Mzxid || s.Pzxid < prev.Pzxid || s.Cversion < prev.Cversion ||
					!grows && s != prev {
					t.Errorf("%s: Stat(%s) = %+v, want no regression from %+v and no change without writes",
						phase, p, s, prev)
				}
			}
			if prev, s := last["/services/p"], now["/services/p"]; grows &&
				(s.Pzxid <= prev.Pzxid || s.Cversion <= prev.Cversion) {
				t.Errorf("%s: parent Stat = %+v, want Pzxid and Cversion above those of %+v",
					phase, s, prev)
			}
			last = now
		}
		c.members[0].do(t, 0, create("/services/p", tiers.Persistent))
		check("at first", false)
		r := rand.New(rand.NewPCG(1, 1))
		for i := range 8 {
			var names [][]string
			for _, m := range c.members {
				names = append(names, []string{m.ip})
			}
			c.net.Partition(names...)
			for j, m := range c.members {
				path := fmt.Sprint("/services/p/", j)
				if m.has(t, path) {
					m.do(t, 0, remove(path))
				} else {
					m.do(t, 0, create(path, tiers.Persistent))
					m.do(t, 0, set(path, fmt.Sprint(r.Int())))
				}
				<-time.After(time.Duration(r.IntN(3)) * time.Millisecond)
			}
			c.net.Heal()
			check(fmt.Sprint("after step ", i), true)
			if i == 4 {
				c.restart()
				check("after a restart", false)
			}
		}
		<-time.After(3 * time.Minute)
		check("after tombstones expire", false)
		c.restart()
		check("and after a restart", false)
	})
}
