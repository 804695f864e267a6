package eventual

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestEphemeralCreationAndDeletionReachAllMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/api", tiers.ScopePersistent, watcher(events)); err != nil {
			t.Fatal(err)
		}
		started := time.Now()
		a.do(t, 0, create("/services/api", tiers.Persistent))
		a.do(t, 9, open(10*time.Second))
		a.do(t, 9, create("/services/api/one", tiers.Ephemeral))
		for _, m := range c.members {
			c.until("the znode reaches all members", func() bool {
				return m.has(t, "/services/api/one")
			})
		}
		if d := time.Since(started); d > 50*time.Millisecond {
			t.Errorf("replication took %v, want at most 50ms", d)
		}
		if e := <-events; e.Type != tiers.NodeCreated {
			t.Errorf("first event = %v, want NodeCreated", e)
		}
		if e := <-events; e.Type != tiers.NodeChildrenChanged {
			t.Errorf("second event = %v, want NodeChildrenChanged", e)
		}
		a.do(t, 9, tiers.Op{Kind: tiers.OpCloseSession})
		for _, m := range c.members {
			c.until("the ephemeral is deleted on all members", func() bool {
				return !m.has(t, "/services/api/one")
			})
			if !m.has(t, "/services/api") {
				t.Errorf("%s lost the persistent parent", m.name)
			}
		}
	})
}

type watcher chan tiers.Event

func (w watcher) Notify(e tiers.Event) { w <- e }

// Both sides accept reads and writes during a partition that outlasts memberlist's record of dead
// nodes, and converge after it heals.
func TestMembersConvergeAfterLongPartition(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		a.do(t, 1, open(time.Hour))
		a.do(t, 1, create("/services/before", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/before") })

		c.net.Partition([]string{a.ip}, []string{b.ip, x.ip})
		<-time.After(5 * time.Minute)
		a.do(t, 1, create("/services/at-a", tiers.Ephemeral))
		b.do(t, 0, create("/services/at-b", tiers.Persistent))
		c.until("the majority converges", func() bool { return x.has(t, "/services/at-b") })
		for _, m := range c.members {
			if !m.has(t, "/services/before") {
				t.Errorf("%s lost the znode created before the partition", m.name)
			}
		}
		if b.has(t, "/services/at-a") {
			t.Error("a write crossed the partition")
		}
		c.net.Heal()
		for _, m := range c.members {
			c.until("all converge", func() bool {
				return m.has(t, "/services/at-a") && m.has(t, "/services/at-b")
			})
		}
	})
}

// A dead member's ephemerals are removed after the session timeout, but only by members that can
// reach a majority.
func TestEphemeralsOfDeadMemberExpireOnlyWithMajority(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		const timeout = 10 * time.Second
		for i, m := range []*member{a, b} {
			id := tiers.SessionID(1 + i)
			m.do(t, id, open(timeout))
			m.do(t, id, create("/services/by-"+m.name, tiers.Ephemeral))
			defer m.keepAlive(id)()
		}
		for _, m := range c.members {
			c.until("both znodes reach all members", func() bool {
				return m.has(t, "/services/by-m1") && m.has(t, "/services/by-m2")
			})
		}
		c.stop(a)
		stoppedAt := time.Now()
		c.until("m2 removes the ephemeral of m1", func() bool { return !b.has(t, "/services/by-m1") })
		if d := time.Since(stoppedAt); d < timeout || d > timeout+15*time.Second {
			t.Errorf("ephemeral was removed after %v, want 10s to 25s", d)
		}
		c.stop(b)
		<-time.After(time.Minute)
		if !x.has(t, "/services/by-m2") {
			t.Error("m3 removed the ephemeral of m2 without a majority")
		}
	})
}

func TestSessionKeepsEphemeralsAfterMovingToAnotherMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		a.do(t, 1, open(10*time.Second))
		a.do(t, 1, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		c.stop(a)
		b.do(t, 1, open(10*time.Second))
		defer b.keepAlive(1)()
		<-time.After(2 * time.Minute)
		for _, m := range c.members[1:] {
			if !m.has(t, "/services/e") {
				t.Errorf("%s lost the ephemeral of the moved session", m.name)
			}
		}
		b.do(t, 1, tiers.Op{Kind: tiers.OpCloseSession})
		c.until("the ephemeral is deleted with its session", func() bool {
			return !c.members[2].has(t, "/services/e")
		})
	})
}

// Znodes survive a restart of the only member. A torn journal tail is dropped, and any other
// corruption makes Open fail.
func TestRestartRecoversZnodesFromJournal(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := c.members[0]
		c.stop(m)
		m.dir = t.TempDir()
		c.start(m)
		m.do(t, 0, create("/services/kept", tiers.Persistent))
		m.do(t, 0, create("/services/deleted", tiers.Persistent))
		m.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: "/services/deleted", Version: tiers.AnyVersion})
		m.do(t, 1, open(time.Second))
		m.do(t, 1, create("/services/e", tiers.Ephemeral))
		m.do(t, 2, open(time.Second))
		m.do(t, 2, create("/services/f", tiers.Ephemeral))
		first := m.tier.origin
		c.stop(m)
		c.start(m)
		if m.tier.origin.Incarnation <= first.Incarnation {
			t.Errorf("incarnation = %d, want more than %d",
				m.tier.origin.Incarnation, first.Incarnation)
		}
		// Ephemerals are kept for their session timeout. Only session 1 reconnects.
		if !m.has(t, "/services/kept") || m.has(t, "/services/deleted") ||
			!m.has(t, "/services/e") || !m.has(t, "/services/f") {
			t.Error("wrong znodes after restart, want kept, e and f but not deleted")
		}
		m.do(t, 1, open(time.Hour))
		restarted := time.Now()
		c.until("the ephemeral of session 2 expires", func() bool { return !m.has(t, "/services/f") })
		if d := time.Since(restarted); d < time.Second || d > 2*time.Second ||
			!m.has(t, "/services/e") {
			t.Errorf("/services/f expired after %v, want 1s to 2s with /services/e kept", d)
		}
		c.stop(m)

		path := filepath.Join(m.dir, journalFile)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		frame, err := appendFrame(nil,
			&message{records: []*crdt.Record{{Path: "/services/late", Clock: 1, Origin: first,
				Seq: 99}}})
		if err != nil {
			t.Fatal(err)
		}
		write := func(b []byte) {
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(append(append([]byte{}, whole...), frame[:len(frame)-3]...))
		c.start(m)
		if !m.has(t, "/services/kept") || m.has(t, "/services/late") {
			t.Error("a torn tail was not dropped")
		}
		c.stop(m)
		bad := append(append([]byte{}, whole...), frame...)
		bad[10] ^= 1
		write(bad)
		if _, err := Open(Config{Name: m.name, Port: m.port, Dir: m.dir}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open(corrupt journal) = %v, want ErrCorrupt", err)
		}
		write([]byte("nothing of the kind"))
		if _, err := Open(Config{Name: m.name, Port: m.port, Dir: m.dir}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open(non-journal file) = %v, want ErrCorrupt", err)
		}
		write(nil)
	})
}

func TestConcurrentWritesConvergeDespitePacketLoss(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.net.SetDelay(time.Millisecond, 40*time.Millisecond)
		c.net.SetLoss(0.2)
		var work sync.WaitGroup
		for _, m := range c.members {
			work.Go(func() {
				for i := range 300 {
					path := "/services/" + string(rune('a'+i%7))
					op := create(path, tiers.Persistent)
					switch i % 3 {
					case 1:
						op = tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(m.name),
							Version: tiers.AnyVersion}
					case 2:
						op = tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
					}
					_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{op}})
					if err != nil && !errors.Is(err, tiers.ErrNoNode) &&
						!errors.Is(err, tiers.ErrNodeExists) {
						t.Error(err)
					}
					<-time.After(time.Millisecond)
				}
			})
		}
		work.Wait()
		dump := func(m *member) string {
			s := ""
			for i := range 7 {
				path := "/services/" + string(rune('a'+i))
				v, err := m.tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
				if err == nil {
					s += path + "=" + string(v.Data) + " "
				}
			}
			return s
		}
		c.until("all members have the same data", func() bool {
			return dump(c.members[0]) == dump(c.members[1]) && dump(c.members[1]) == dump(c.members[2])
		})
	})
}
