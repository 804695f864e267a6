package eventual

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"
	"go.uber.org/goleak"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// memberInfo returns m's record of the named member, or the zero Member.
func (m *member) memberInfo(name string) (x Member) {
	for _, x := range m.tier.Members() {
		if x.Name == name {
			return x
		}
	}
	return x
}

func TestMembersReportsIdentityAndMetadata(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		m := b.memberInfo("m1")
		if m.State != Alive || m.Addr != "10.0.0.1:7400" || m.Identity != a.tier.cfg.Identity ||
			m.Incarnation != a.tier.origin.Incarnation {
			t.Errorf("m2's record of m1 = %+v, want alive with m1's address, identity and incarnation",
				m)
		}
		if err := a.tier.SetMeta([]byte("voter")); err != nil {
			t.Fatal(err)
		}
		c.until("m2 has m1's new metadata", func() bool {
			return string(b.memberInfo("m1").Meta) == "voter"
		})
		if err := a.tier.SetMeta(make([]byte, maxMeta+1)); err == nil {
			t.Error("SetMeta accepted more than maxMeta bytes")
		}
	})
}

// A member that leaves gracefully no longer counts toward the majority; one that crashes does.
func TestMembersThatLeftDoNotCountTowardMajority(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		b.do(t, id, open(10*time.Second))
		b.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m1", func() bool { return a.has(t, "/services/e") })
		for _, m := range []*member{b, x} {
			if err := m.tier.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.stop(m)
			c.until("m1 marks the member as left", func() bool {
				return a.memberInfo(m.name).State == Left
			})
		}
		if !a.has(t, "/services/e") {
			t.Error("the ephemeral was removed before its session timeout")
		}
		c.until("the last member removes the ephemeral", func() bool {
			return !a.has(t, "/services/e")
		})
		if v, err := a.tier.Read(t.Context(), tiers.Query{Path: "/services"}); err != nil ||
			v.Staleness != 0 {
			t.Errorf("Staleness without peers = %v, %v; want 0", v.Staleness, err)
		}
		c.start(b)
		c.until("m2 rejoins", func() bool {
			return a.memberInfo("m2").State == Alive && b.memberInfo("m1").State == Alive
		})
		c.stop(b)
		c.until("m2 is marked dead", func() bool { return a.memberInfo("m2").State == Dead })
		if err := a.tier.Close(); err != nil {
			t.Fatal(err)
		}
		if err := a.tier.Leave(t.Context()); err == nil {
			t.Error("Leave() after Close = nil, want an error")
		}
	})
}

func TestMemberRejoinsWithNewAddress(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		c.stop(b)
		identity := [16]byte{'2'}
		b.ip = "10.0.1.2"
		c.start(b)
		c.until("m1 has the new address of m2", func() bool {
			m := a.memberInfo("m2")
			return m.State == Alive && m.Addr == b.ip+":7400" && m.Identity == identity
		})
		b.do(t, 0, create("/services/from-there", tiers.Persistent))
		c.until("m1 receives records from the new address", func() bool {
			return a.has(t, "/services/from-there")
		})
	})
}

// Restarted members find each other through the peer addresses stored on disk.
func TestRejoinWithoutSeeds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		dirs := []string{t.TempDir(), t.TempDir()} // removed after the members have stopped
		c := newCluster(t, 2)
		for i, m := range c.members {
			c.stop(m)
			m.dir = dirs[i]
			c.start(m)
		}
		all := func() bool {
			return c.members[0].memberInfo("m2").State == Alive &&
				c.members[1].memberInfo("m1").State == Alive
		}
		c.until("the members connect", all)
		for _, m := range c.members {
			c.stop(m)
			m.noSeeds = true
		}
		for _, m := range c.members {
			c.start(m)
		}
		c.until("the members reconnect", all)
	})
}

// A dead member is forgotten after TombstoneAge, or when Forget is called.
func TestDeadMembersAreForgotten(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const age = 10 * time.Minute
		c := newCluster(t, 4, func(c *Config) { c.TombstoneAge = age })
		a := c.members[3]
		if a.tier.Forget("m2"); a.memberInfo("m2").State != Alive {
			t.Error("Forget removed a live member")
		}
		c.stop(c.members[0])
		c.stop(c.members[1])
		c.until("m1 and m2 are marked dead", func() bool {
			return a.memberInfo("m1").State == Dead && a.memberInfo("m2").State == Dead
		})
		if a.tier.membership().majority {
			t.Error("majority = true for two of four members without m1, want false")
		}
		if a.tier.Forget("m2"); a.memberInfo("m2").Name != "" {
			t.Error("Forget did not remove a dead member")
		}
		if !a.tier.membership().majority {
			t.Error("majority = false for two of three members, want true")
		}
		<-time.After(age + 5*time.Minute)
		if n := len(a.tier.Members()); n != 2 {
			t.Errorf("len(Members()) = %d, want 2", n)
		}
	})
}

func TestMemberNeverSeenAliveIsKeptForTombstoneAgeAfterStart(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const age = 10 * time.Minute
		m := newCluster(t, 1, func(c *Config) { c.TombstoneAge = age }).members[0]
		g := m.tier.gossip
		g.mu.Lock()
		g.known["saved"] = Member{Name: "saved", State: Dead}
		g.mu.Unlock()

		if m.tier.forget(m.tier.started.Add(age)); m.memberInfo("saved").Name == "" {
			t.Error("the member was forgotten within TombstoneAge of the start")
		}
		if m.tier.forget(m.tier.started.Add(age + time.Second)); m.memberInfo("saved").Name != "" {
			t.Error("the member is still known after TombstoneAge")
		}
	})
}

// A returning member receives all records in messages of bounded size. Records that overflow the
// outbox are delivered too.
func TestLargeBacklogIsReplicated(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		c.stop(b)
		c.until("m1 has no reachable peers", func() bool { return len(a.tier.gossip.reachable()) == 0 })
		for i := range 3000 {
			a.do(t, 0, create(fmt.Sprintf("/services/small-%d", i), tiers.Persistent))
		}
		large := func(i int) {
			op := create(fmt.Sprintf("/services/large-%d", i), tiers.Persistent)
			op.Data = bytes.Repeat([]byte{byte(i)}, 3<<20)
			a.do(t, 0, op)
		}
		for i := range 3 {
			large(i)
		}
		c.start(b)
		count := func() int { return b.tier.Stats().Records }
		c.until("m2 has the backlog", func() bool { return count() == 3003 })
		for i := 3; i < 12; i++ { // beyond maxOutbox
			large(i)
		}
		c.until("m2 has the records that overflowed the outbox", func() bool { return count() == 3012 })
		op := create("/services/larger", tiers.Persistent)
		op.Data = make([]byte, maxData+1)
		if _, err := tiers.Do(t.Context(), a.tier, tiers.Txn{Ops: []tiers.Op{op}}); !errors.Is(err,
			tiers.ErrTooLarge) {
			t.Errorf("create with more than maxData bytes = %v, want ErrTooLarge", err)
		}
	})
}

func TestStalenessTracksReachablePeers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a := c.members[0]
		staleness := func() time.Duration {
			v, err := a.tier.Read(t.Context(), tiers.Query{Path: "/services"})
			if err != nil {
				t.Fatal(err)
			}
			return v.Staleness
		}
		for range 50 {
			<-time.After(500 * time.Millisecond)
			if d := staleness(); d <= 0 || d > 2*time.Second {
				t.Fatalf("Staleness in a healthy cluster = %v, want within (0, 2s]", d)
			}
		}
		c.net.Partition([]string{a.ip}, []string{c.members[1].ip, c.members[2].ip})
		<-time.After(2500 * time.Millisecond)
		if d := staleness(); d < 2*time.Second && len(a.tier.gossip.reachable()) > 0 {
			t.Errorf("Staleness with unresponsive peers = %v, want at least 2s", d)
		}
		c.until("m1 has no peers and zero staleness", func() bool {
			return len(a.tier.gossip.reachable()) == 0 && staleness() == 0
		})
		<-time.After(time.Minute)
		c.net.Heal()
		c.until("a peer is reachable", func() bool { return len(a.tier.gossip.reachable()) > 0 })
		c.until("m1 has caught up", func() bool {
			return len(a.tier.gossip.reachable()) == 2 && staleness() < 2*time.Second
		})
	})
}

// A write lost with its connection is resent without waiting for another write or for anti-entropy.
func TestWriteIsResentAfterConnectionReset(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(c *Config) { c.SyncInterval = time.Hour })
		a, b := c.members[0], c.members[1]
		<-time.After(time.Minute)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		a.do(t, 0, create("/services/lost", tiers.Persistent))
		<-time.After(5 * time.Millisecond)
		c.net.Reset(a.ip, b.ip)
		<-time.After(10 * time.Second)
		if !b.has(t, "/services/lost") {
			t.Error("the write did not reach m2 within 10s")
		}
	})
}

func TestDeltasWithWrongLabelOrEncodingAreRejected(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		s := c.members[0].tier.replicator
		x := sampleMessage()
		b, err := encode(x)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.handle(s.handleDelta)(t.Context(), c.members[0].port.Addr(),
			b); err == nil || !strings.Contains(err.Error(), "label") {
			t.Errorf("delta with label %q = %v, want a label error", x.label, err)
		}
		if _, err := s.handle(s.handleDelta)(t.Context(), c.members[0].port.Addr(),
			[]byte("x")); err == nil {
			t.Error("handleDelta accepted a malformed message")
		}
		if n := c.members[0].tier.Stats().Records; n != 0 {
			t.Errorf("Records = %d, want 0", n)
		}
	})
}

// The tiers reuse two loopback ports.
func TestRepeatedOpenAndCloseLeaksNoGoroutines(t *testing.T) {
	running := goleak.IgnoreCurrent()
	var ports []*peernet.Port
	for range 2 {
		p, err := peernet.Open(peernet.System(), "127.0.0.1:0", peernet.Options{})
		if err != nil {
			t.Fatal(err)
		}
		ports = append(ports, p)
	}
	dir := t.TempDir()
	for i := range 10 {
		var ts []*Tier
		for j, p := range ports {
			x, err := Open(Config{Name: fmt.Sprint("m", j), Port: p,
				Seeds: []string{ports[1-j].Addr().String()}, Dir: fmt.Sprint(dir, j),
				Mounts:        []string{"/services"},
				ProbeInterval: 100 * time.Millisecond, ProbeTimeout: 50 * time.Millisecond,
				JoinInterval: 50 * time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			ts = append(ts, x)
		}
		a, b := &member{tier: ts[0]}, &member{tier: ts[1]}
		a.do(t, 0, create(fmt.Sprintf("/services/%d", i), tiers.Persistent))
		polltest.UntilNoError(t, "the record is replicated", time.Millisecond, 20*time.Second,
			func() error {
				if got := b.tier.Stats().Records; got != i+1 {
					return fmt.Errorf("round %d: Records = %d, want %d", i, got, i+1)
				}
				return nil
			})
		for _, x := range ts {
			if err := errors.Join(x.Close(), x.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, p := range ports {
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
	}
	// memberlist's probes exit on their own timers.
	polltest.UntilNoError(t, "all goroutines exit", 10*time.Millisecond, 10*time.Second,
		func() error { return goleak.Find(running) })
}

// Three rolling restarts rotate the gossip key without splitting the cluster. A member with no key
// or a wrong key can neither join nor be discovered.
func TestKeyRotationKeepsClusterConnectedAndExcludesOutsiders(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		key := func(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }
		old, next := key(1), key(2)
		keys := peernet.Keys{old}
		c := newCluster(t, 3, func(c *Config) { c.Keys = keys })
		all := func() bool {
			for _, m := range c.members {
				if len(m.tier.gossip.reachable()) != 2 {
					return false
				}
			}
			return true
		}
		for round, k := range []peernet.Keys{{old, next}, {next, old}, {next}} {
			keys = k
			for _, m := range c.members {
				c.stop(m)
				c.start(m)
				c.until(fmt.Sprintf("all see each other, round %d, %s", round+1, m.name), all)
			}
		}
		known := c.members
		for i, k := range []peernet.Keys{nil, {old}, {key(3)}} {
			outsider := &member{name: fmt.Sprint("s", i), ip: fmt.Sprint("10.0.1.", i+1)}
			keys = k
			c.start(outsider)
			for _, m := range known {
				if err := outsider.tier.Join(m.ip + ":7400"); err == nil {
					t.Errorf("Join with keys %v to %s succeeded, want an error", k, m.name)
				}
			}
			<-time.After(time.Minute)
			for _, m := range known {
				if m.memberInfo(outsider.name).Name != "" || outsider.memberInfo(m.name).Name != "" {
					t.Errorf("keys %v: %s and the outsider discovered each other", k, m.name)
				}
			}
			c.stop(outsider)
		}
		if !all() {
			t.Error("an outsider disconnected the members")
		}
	})
}

// forgedAlive returns an unencrypted memberlist packet that announces a member as alive.
func forgedAlive(t *testing.T, name string, ip net.IP) []byte {
	t.Helper()
	b, err := msgpack.Marshal(map[string]any{"Incarnation": 1, "Node": name, "Addr": []byte(ip),
		"Port": 7400, "Meta": []byte{}, "Vsn": []byte{1, 5, 5, 0, 0, 0}})
	if err != nil {
		t.Fatal(err)
	}
	return append([]byte{4}, b...)
}

func TestUnencryptedPacketIsAcceptedOnlyWithoutKeys(t *testing.T) {
	for _, keys := range []peernet.Keys{nil, {bytes.Repeat([]byte{1}, 16)}} {
		faketime.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, func(c *Config) { c.Keys = keys })
			from, err := c.net.Host("10.0.1.1").ListenPacket("10.0.1.1:7400")
			if err != nil {
				t.Fatal(err)
			}
			defer from.Close()
			a := c.members[0]
			if _, err := from.WriteTo(forgedAlive(t, "ghost", net.IPv4(10, 0, 1, 1).To4()),
				packetAddr(a.ip+":7400")); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
			if accepted := a.memberInfo("ghost").Name != ""; accepted != (keys == nil) {
				t.Errorf("with %d keys: packet accepted = %v, want %v",
					len(keys), accepted, keys == nil)
			}
		})
	}
}

// A superseded record is kept for its child list count and resembles a tombstone. It must not
// trigger delete and create events for a znode that only moved to another member.
func TestHostChangeFiresNoWatchEvents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(time.Hour))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/e") })
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch("/services/e", tiers.ScopePersistent,
			watcher(events)); err != nil {
			t.Fatal(err)
		}
		now := b.record("/services/e")
		now.Origin = crdt.Origin{Name: "m3", Incarnation: 1}
		now.Host, now.Attached = now.Origin, now.Attached+1
		superseded := crdt.Record{Path: now.Path, Epoch: now.Epoch, Clock: now.Clock + 1,
			Origin: now.Origin,
			Seq:    1, Deleted: true, Whole: true, Ended: now.Session, ListChange: 1}
		now.Clock, now.Seq, now.ListChange = now.Clock+2, 2, 0
		b.tier.replicator.mergeAndLearn([]*crdt.Record{&superseded, &now}, crdt.Vector{now.Origin: 2})
		if r := b.record("/services/e"); r.Origin != now.Origin {
			t.Errorf("record on m2 = %+v, want origin m3", r)
		}
		if len(events) > 0 {
			t.Errorf("got event %+v, want none", <-events)
		}
	})
}
