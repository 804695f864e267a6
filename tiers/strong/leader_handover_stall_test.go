package strong

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// slowSnapshotSource delays Open, so that sending a snapshot takes as long as on a slow link.
type slowSnapshotSource struct{ raft.SnapshotStore }

func (s slowSnapshotSource) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	<-time.After(3 * time.Second)
	return s.SnapshotStore.Open(id)
}

// A second leadership transfer to a follower whose replication is blocked can leave Raft's
// transfer flag set, so that the member rejects writes whenever it leads (hashicorp/raft 696).
func TestLeaderAcceptsWritesAfterFailedTransfers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 3, func(c *Config) {
			c.tune = func(rc *raft.Config) { rc.TrailingLogs = 1 }
			open := c.Stores
			c.Stores = func() (*Stores, error) {
				s, err := open()
				s.Snapshots = slowSnapshotSource{s.Snapshots}
				return s, err
			}
		})
		c.form()
		leader := c.leader("")
		lagging, current := c.others(leader)[0], c.others(leader)[1]
		writes := 0
		write := func(m *member, timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			writes++
			op := create(fmt.Sprintf("/n%d", writes), "", tiers.Persistent)
			_, err := tiers.Do(ctx, m.tier, tiers.Txn{Ops: []tiers.Op{op}})
			return err
		}

		c.stop(lagging)
		for range 100 {
			if err := write(leader, time.Second); err != nil {
				t.Fatal(err)
			}
		}
		if err := leader.tier.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.start(lagging)
		<-time.After(time.Second) // the leader starts to send its snapshot
		for range 2 {
			if err := leader.tier.HandoverTo(t.Context(), []string{lagging.name}); err == nil {
				t.Fatal("HandoverTo a follower that needs a snapshot succeeded, want an error")
			}
		}
		if err := write(leader, time.Second); err != nil {
			t.Errorf("write after the failed transfers: %v, want success", err)
		}

		// Depose the leader during the snapshot transfer, and then return the leadership to it.
		c.net.Partition([]string{leader.ip}, []string{lagging.ip, current.ip})
		if err := write(current, time.Minute); err != nil {
			t.Fatalf("write without the first leader: %v", err)
		}
		<-time.After(20 * time.Second)
		c.net.Heal()
		<-time.After(5 * time.Second)
		next := c.leader(leader.name)
		if err := next.tier.HandoverTo(t.Context(), []string{leader.name}); err != nil {
			t.Fatal(err)
		}
		if err := write(leader, time.Minute); err != nil {
			t.Errorf("write after %s was elected again: %v, want success", leader.name, err)
		}
	})
}

// The target's disk stalls after it has reported a complete log, so each handover fails while the
// leader's writes are paused.
func TestWriteWaitsForFailingHandover(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		term := leader.currentTier().Status().Term
		for i, target := range c.others(leader) {
			<-time.After(5 * time.Second) // both followers catch up
			leader.write(t, fmt.Sprintf("/before%d", i))
			<-time.After(50 * time.Millisecond)
			target.disk.Set(simdisk.Faults{Stall: true})
			result := make(chan error, 1)
			go func() {
				result <- leader.currentTier().HandoverTo(t.Context(),
					[]string{target.name})
			}()
			until(t, "writes are paused", time.Second, func() bool {
				return leader.currentTier().paused.Load() != nil
			})
			if took := leader.write(t, fmt.Sprintf("/n%d", i)); took > 2*time.Second {
				t.Errorf("write during the handover took %v, want at most 2s", took)
			}
			if err := <-result; err == nil {
				t.Errorf("HandoverTo(%s) with a stalled disk succeeded, want an error", target.name)
			}
			target.disk.Set(simdisk.Faults{})
		}
		if s := leader.currentTier().Status(); s.Term != term || s.State != "Leader" {
			t.Errorf("state = %s in term %d, want Leader in term %d", s.State, s.Term, term)
		}
	})
}
