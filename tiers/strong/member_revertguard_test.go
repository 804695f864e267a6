package strong

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// copyStores returns a copy of the log and incarnation of a member that has no Raft snapshot.
func copyStores(t *testing.T, s *Stores) *Stores {
	t.Helper()
	log := raft.NewInmemStore()
	last, err := s.Log.LastIndex()
	for i := uint64(1); i <= last; i++ {
		x := new(raft.Log)
		err = errors.Join(err, s.Log.GetLog(i, x), log.StoreLog(x))
	}
	if err != nil {
		t.Fatal(err)
	}
	return &Stores{
		Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore(), Incarnation: s.Incarnation,
	}
}

func TestRevertedMemberHaltsAndDoesNotRestart(t *testing.T) {
	for name, tc := range map[string]struct {
		lostStarts int
		compacted  bool
	}{
		"same incarnation":    {lostStarts: 1},
		"older incarnation":   {lostStarts: 3},
		"snapshot of the log": {lostStarts: 1, compacted: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.form()
				leader := c.leader("")
				m := c.others(leader)[0]
				c.stop(m)
				old := copyStores(t, m.stores)
				m.stores.Incarnation += uint32(tc.lostStarts - 1)
				c.start(m)
				c.ready(m)
				m.do(t, 0, create("/before", "", tiers.Persistent))
				// Without m's acknowledgement, the leader would keep retrying the request with that
				// entry, and m would halt there instead of at the snapshot.
				<-time.After(time.Second)
				c.stop(m)
				if tc.compacted {
					for i := range 10 {
						leader.do(t, 0, set("/before", fmt.Sprint(i)))
					}
					<-time.After(time.Minute) // the leader stops retaining its log for m
					leader.tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 1 })
					if err := leader.tier.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}

				m.stores = old
				c.start(m)
				txn := tiers.Txn{Ops: []tiers.Op{create("/after", "", tiers.Persistent)}}
				if r, err := tiers.Do(t.Context(), m.tier, txn); err == nil {
					t.Errorf("create /after at the reverted member = %+v, want an error", r.Results)
				}
				<-time.After(10 * time.Second)
				err := m.tier.DivergenceErr()
				if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "empty data directory") {
					t.Errorf("DivergenceErr() = %v, want ErrCorrupt with the remedy", err)
				}
				// Raft's State can report Follower if it handled an RPC during its shutdown.
				if err := m.tier.raft.Snapshot().Error(); !errors.Is(err, raft.ErrRaftShutdown) {
					t.Errorf("request to Raft = %v, want ErrRaftShutdown", err)
				}
				snapshots, _ := old.Snapshots.List()
				if installed := len(snapshots) > 0; installed != tc.compacted {
					t.Errorf("halted at a snapshot = %t, want %t", installed, tc.compacted)
				}
				leader.do(t, 0, txn.Ops...)
				c.stop(m)
				if err := old.begin("dir"); !errors.Is(err, ErrCorrupt) {
					t.Errorf("opening the stores again = %v, want ErrCorrupt", err)
				}
			})
		})
	}
}

func TestMemberRevertedWithinOneRunCatchesUp(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		old := copyStores(t, m.stores)
		m.do(t, 0, create("/before", "", tiers.Persistent))
		c.stop(m)
		m.stores = old
		c.start(m)
		m.do(t, 0, set("/before", "x"))
	})
}
