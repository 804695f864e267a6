package eventual

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// recordAfterGap returns a znode whose origin has crashed and lost its earlier records, so that no
// version vector ever covers it.
func recordAfterGap(path string, at time.Time) *crdt.Record {
	clock := millisToClock(at.UnixMilli())
	return &crdt.Record{Path: path, Origin: crdt.Origin{Name: "crashed", Incarnation: 1}, Seq: 7,
		Whole: true, Clock: clock, Created: clock, Changed: clock, Mtime: at.UnixMilli()}
}

func TestRecordAfterGapStaysDeletedAcrossRestarts(t *testing.T) {
	for _, arrivesFirst := range []bool{true, false} {
		t.Run(fmt.Sprint("before the deletion=", arrivesFirst), func(t *testing.T) {
			disks := withDataDirs(t)
			faketime.Test(t, func(t *testing.T) {
				const path = "/services/x"
				c := newCluster(t, 1, disks, withShortAge)
				m := c.members[0]
				m.do(t, 0, create(path, tiers.Persistent))
				<-time.After(2 * time.Second)
				updated := time.Now()
				receive := func() {
					m.tier.replicator.mergeAndLearn([]*crdt.Record{recordAfterGap(path, updated)}, nil)
				}
				if arrivesFirst {
					receive()
				}
				<-time.After(time.Second)
				m.do(t, 0, remove(path))
				if !arrivesFirst {
					receive()
				}

				for range 2 { // the first start compacts the journal
					c.stop(m)
					c.start(m)
				}
				<-time.After(2 * shortAge)
				receive()
				if m.has(t, path) {
					t.Errorf("%s exists after its old record has arrived again, want it deleted", path)
				}

				m.tier.replicator.mergeAndLearn(nil, crdt.Vector{recordAfterGap(path, updated).Origin: 7})
				<-time.After(2 * shortAge)
				if n := m.tier.Stats().Tombstones; n != 0 {
					t.Errorf("%d tombstones after the gap has closed, want none", n)
				}
			})
		})
	}
}

// Only a and c have received the record, and c has missed its deletion.
func TestRecordAfterGapIsDeletedOnMemberThatDiscardedTombstone(t *testing.T) {
	s := newReplicaSet(t, 3, tiers.Persistent, nil)
	a, b, c := s.replicas[0], s.replicas[1], s.replicas[2]
	s.start(a)
	s.now = s.now.Add(time.Minute)
	for _, m := range []*replica{a, c} {
		s.receive(m, []*crdt.Record{recordAfterGap(contestedPath, s.now)}, nil)
	}
	s.run("a delete, b<a")
	s.now = s.now.Add(a.tier.cfg.TombstoneAge)
	a.dropAllTombstones()
	b.dropAllTombstones()

	s.run("b<c, c<a, a<b")
	s.settle(rand.New(rand.NewPCG(1, 0)))
	if got := s.agreedState(); got != absent {
		t.Errorf("the znode is %q, want it deleted", got)
	}
}

// The writer has lost its records, has counted from zero again, and has stopped before it could
// receive its earlier count. Neither record changes the list of children on arrival.
func TestMembersAgreeOnPzxidAfterCountsInEitherOrder(t *testing.T) {
	for _, earlierCount := range []uint32{2, 4} {
		t.Run(fmt.Sprint("earlier count=", earlierCount), func(t *testing.T) {
			s := newReplicaSet(t, 2, tiers.Persistent, nil)
			a, b := s.replicas[0], s.replicas[1]
			count := func(run uint64, n uint32) *crdt.Record {
				s.now = s.now.Add(time.Minute)
				clock := millisToClock(s.now.UnixMilli())
				return &crdt.Record{Path: fmt.Sprint("/services/", run), Seq: 1, ListChange: n,
					Origin: crdt.Origin{Name: "stopped", Incarnation: run}, Whole: true, Deleted: true,
					Clock: clock, Created: clock, Changed: clock, Mtime: s.now.UnixMilli()}
			}
			earlier, later := count(1, earlierCount), count(2, 2)
			s.receive(a, []*crdt.Record{earlier, later}, nil)
			s.receive(b, []*crdt.Record{later}, nil)
			shown := b.stat(t, "/services").Pzxid
			s.receive(b, []*crdt.Record{earlier}, nil)

			s.settleChildLists(rand.New(rand.NewPCG(1, 0)))
			got, want := a.stat(t, "/services"), b.stat(t, "/services")
			if got != want {
				t.Errorf("Stat at a = %+v, want %+v as at b", got, want)
			}
			if want.Pzxid < shown {
				t.Errorf("Pzxid at b = %v, want at least the earlier %v", want.Pzxid, shown)
			}
			if n := len(b.tier.view.unpublished); n != 0 {
				t.Errorf("b has %d changes left to publish, want none", n)
			}
		})
	}
}
