package eventual

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// repeatTombstones runs the periodic step of that name at m, and returns the number of records.
func (s *replicaSet) repeatTombstones(m *replica) int {
	s.t.Helper()
	rs := m.tier.writer.repeatTombstones(s.now)
	for _, r := range rs {
		m.tier.writer.commit(r)
	}
	m.tier.publish(rs)
	s.collect(m)
	return len(rs)
}

// settleTombstones is like settle, but the members also repeat tombstones until none is left.
func (s *replicaSet) settleTombstones(r *rand.Rand) {
	s.t.Helper()
	for repeated := 1; repeated > 0; {
		s.settle(r)
		repeated = 0
		for _, m := range s.replicas {
			repeated += s.repeatTombstones(m)
		}
	}
}

// In each case, b has discarded a tombstone that a still has when the zxids come to depend on it.
func TestMembersAgreeOnRaisedZxids(t *testing.T) {
	olderZnode := func(s *replicaSet, _, b, c *replica) {
		c.do(s.t, 0, create(contestedPath, tiers.Persistent))
		s.collect(c)
		s.run("a create, a close, b<a")
		b.dropAllTombstones()
	}
	for _, tc := range []struct {
		name    string
		prepare func(s *replicaSet, a, b, c *replica)
		heal    string
	}{
		{"an older znode arrives", olderZnode, "c<b, a<c, b<c"},
		{"the tombstone arrives", olderZnode, "c<a, b<c"},
		{"two later owners conflict", func(s *replicaSet, a, b, c *replica) {
			s.run("a create, a close, b<a, c<a")
			b.dropAllTombstones()
			c.dropAllTombstones()
			s.now = s.now.Add(time.Minute)
			c.do(s.t, 0, create(contestedPath, tiers.Persistent))
			s.collect(c)
			s.now = s.now.Add(time.Second)
			b.do(s.t, ownerSession+1, open(time.Hour))
			b.do(s.t, ownerSession+1, create(contestedPath, tiers.Ephemeral))
			b.do(s.t, 0, remove(contestedPath))
			s.collect(b)
		}, "a<b, a<c"},
		{"a child outlives its parent", func(s *replicaSet, a, b, c *replica) {
			a.do(s.t, 0, create(contestedPath, tiers.Persistent))
			s.collect(a)
			s.run("c<a, a delete, b<a")
			b.dropAllTombstones()
			c.do(s.t, 0, create(contestedPath+"/child", tiers.Persistent))
			s.collect(c)
		}, "c<a, b<c, a<c"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for seed := range uint64(10) {
				s := newReplicaSet(t, 3, tiers.Ephemeral, nil)
				a, b, c := s.replicas[0], s.replicas[1], s.replicas[2]
				tc.prepare(s, a, b, c)
				s.pushes = nil
				s.now = s.now.Add(time.Minute)
				s.run(tc.heal)
				s.settle(rand.New(rand.NewPCG(seed, 0)))
				shown := a.stat(t, contestedPath).Mzxid

				s.settleTombstones(rand.New(rand.NewPCG(seed, 1)))
				if got := s.agreedState(); got == absent {
					t.Errorf("seed %d: the znode is absent, want it to exist", seed)
				}
				if got := a.stat(t, contestedPath).Mzxid; got < shown {
					t.Errorf("seed %d: Mzxid = %v, want at least the earlier %v", seed, got, shown)
				}
			}
		})
	}
}

func TestTombstoneIsNotRepeatedIfRecentOrProvisional(t *testing.T) {
	for _, tc := range []struct {
		name, end string
		register  *fakeRegister
		age       time.Duration
		want      int
	}{
		{"old", "a close", nil, time.Minute, 1},
		{"recent", "a close", nil, 0, 0},
		{"provisional", "a expire", registerWithoutQuorum(), time.Minute, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newReplicaSet(t, 2, tiers.Ephemeral, tc.register)
			a, b := s.replicas[0], s.replicas[1]
			b.do(t, 0, create(contestedPath, tiers.Persistent))
			s.collect(b)
			s.run("a create, " + tc.end)
			s.now = s.now.Add(tc.age)
			s.run("a<b")
			if got := s.repeatTombstones(a); got != tc.want {
				t.Errorf("a repeated %d tombstones, want %d", got, tc.want)
			}
		})
	}
}

func TestRunningMemberRepeatsTombstoneOnceAcrossRestart(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/x"
		c := newCluster(t, 1, disks)
		m := c.members[0]
		older := recordAfterGap(path, time.Now().Add(-time.Hour))
		ended := recordAfterGap(path, time.Now().Add(-time.Minute))
		ended.Seq++
		ended.Deleted, ended.Ended = true, int64(ownerSession)
		m.tier.replicator.mergeAndLearn([]*crdt.Record{older, ended}, nil)
		raised := m.stat(t, path).Mzxid

		c.until("the member has repeated the tombstone", func() bool {
			return m.stat(t, path).Mzxid > raised
		})
		want := m.stat(t, path)
		c.stop(m)
		c.start(m)
		<-time.After(time.Minute)
		if got := m.stat(t, path); got != want {
			t.Errorf("Stat after a restart = %+v, want %+v", got, want)
		}
	})
}

// While c is absent, one session closes and the next expires. c then receives their tombstones a
// page before that of the znode which it still shows.
func TestRepeatedTombstoneKeepsLaterLoss(t *testing.T) {
	s := newReplicaSet(t, 3, tiers.Ephemeral, nil)
	a, b, c := s.replicas[0], s.replicas[1], s.replicas[2]
	s.run("a create, b<a, c<a, a close, b<a")
	for i, expired := range []bool{false, true} {
		id := ownerSession + 1 + tiers.SessionID(i)
		b.do(t, id, open(time.Hour))
		b.do(t, id, create(contestedPath, tiers.Ephemeral))
		b.do(t, id, tiers.Op{Kind: tiers.OpCloseSession, Expired: expired})
		s.collect(b)
		s.now = s.now.Add(time.Minute)
	}
	page, _, _ := b.tier.view.records.Delta(a.tier.view.records.Known(), nil, maxBatchBytes)
	s.receive(c, page, nil)
	if s.repeatTombstones(c) == 0 {
		t.Fatal("c repeated no tombstone, want at least one")
	}

	s.run("b<c")
	if got := b.lostData(t, "/services"); len(got) != 1 {
		t.Errorf("b lists %d lost znodes, want 1", len(got))
	}
}
