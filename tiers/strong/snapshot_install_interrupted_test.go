package strong

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// A follower can crash after it has stored the leader's snapshot, but before it has deleted its
// divergent log. It must still catch up after the restart (hashicorp/raft 697).
func TestFollowerCatchesUpAfterCrashDuringSnapshotInstall(t *testing.T) {
	for _, divergent := range []int{3, 40} { // the log ends before or after the snapshot
		t.Run(fmt.Sprintf("%d divergent entries", divergent), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { crashDuringSnapshotInstall(t, divergent) })
		})
	}
}

func crashDuringSnapshotInstall(t *testing.T, divergent int) {
	c := tunedCluster(t, 3, func(c *Config) {
		c.tune = func(rc *raft.Config) { rc.TrailingLogs = 1 }
	})
	c.net.SetDelay(time.Millisecond, time.Millisecond) // a retry loop must advance fake time
	c.form()
	follower := c.leader("")
	for _, m := range c.others(follower) {
		c.net.Partition([]string{follower.ip}, []string{m.ip})
	}
	for range divergent {
		follower.tier.raft.Apply(tree.AppendEntry(nil, &tree.Entry{}), time.Second)
	}
	leader := c.leader(follower.name)
	c.stop(follower)
	for i := range 10 {
		leader.do(t, 0, create(fmt.Sprintf("/n%d", i), "", tiers.Persistent))
	}
	snapshot := leader.tier.raft.Snapshot()
	if err := snapshot.Error(); err != nil {
		t.Fatal(err)
	}
	meta, data, err := snapshot.Open()
	if err != nil {
		t.Fatal(err)
	}
	_, encoder := raft.NewInmemTransport("")
	sink, err := follower.stores.Snapshots.Create(
		meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, encoder,
	)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(sink, data)
	if err := errors.Join(err, sink.Close(), data.Close()); err != nil {
		t.Fatal(err)
	}

	// Restart the other members with compacted logs. A request that the leader built before the
	// compaction would otherwise overwrite the divergent entries.
	if err := c.others(leader)[0].tier.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	for _, m := range c.others(follower) {
		c.stop(m)
		c.start(m)
	}
	leader = c.leader("")
	c.net.Heal()
	c.start(follower)
	leader.do(t, 0, create("/after", "", tiers.Persistent))
	want := leader.tier.raft.AppliedIndex()
	<-time.After(15 * time.Second)
	if got := follower.tier.raft.AppliedIndex(); got < want {
		t.Errorf("the follower's applied index is %d, want at least %d", got, want)
	}
}

func TestFollowerCatchesUpIfSnapshotEndsAtItsLastConflictingEntry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 3, func(c *Config) {
			c.tune = func(rc *raft.Config) { rc.TrailingLogs = 1 }
		})
		c.net.SetDelay(time.Millisecond, time.Millisecond) // a retry loop must advance fake time
		c.form()
		follower := c.leader("")
		for _, m := range c.others(follower) {
			c.net.Partition([]string{follower.ip}, []string{m.ip})
		}
		empty := tree.AppendEntry(nil, &tree.Entry{})
		for range 20 {
			follower.tier.raft.Apply(empty, time.Second)
		}
		<-time.After(2 * time.Second)
		leader := c.leader(follower.name)
		for leader.tier.raft.LastIndex() < follower.tier.raft.LastIndex() {
			if err := leader.tier.raft.Apply(empty, time.Second).Error(); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Second)
		// Restart with compacted logs, so that no request from before the compaction is pending.
		for _, m := range c.others(follower) {
			if err := m.tier.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		for _, m := range c.others(follower) {
			c.stop(m)
			c.start(m)
		}
		leader = c.leader(follower.name)
		c.net.Heal()
		leader.do(t, 0, create("/after", "", tiers.Persistent))
		<-time.After(15 * time.Second)
		if got, want := follower.tier.applied.load(), leader.tier.applied.load(); got != want {
			t.Errorf("the follower's applied index is %d, want %d", got, want)
		}
	})
}

// A voter installs a snapshot that has a later term but a lower index than its own stale log. It
// must not vote for a candidate that has only that stale log.
func TestVoterComparesCandidateWithInstalledSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		voter := c.leader("")
		for _, m := range c.others(voter) {
			c.net.Partition([]string{voter.ip}, []string{m.ip})
		}
		for range 20 {
			voter.tier.raft.Apply(tree.AppendEntry(nil, &tree.Entry{}), time.Second)
		}
		<-time.After(2 * time.Second)
		staleIndex, staleTerm := voter.tier.raft.LastIndex(), voter.tier.raft.CurrentTerm()

		// The voter receives the new leader's snapshot, which is shorter than its log.
		snapshot := c.leader(voter.name).tier.raft.Snapshot()
		if err := snapshot.Error(); err != nil {
			t.Fatal(err)
		}
		meta, data, err := snapshot.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer data.Close()
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
		installed := make(chan raft.RPCResponse, 1)
		synctest.Wait()
		voter.tier.transport.Offer(raft.RPC{RespChan: installed, Reader: data,
			Command: &raft.InstallSnapshotRequest{
				RPCHeader: header, SnapshotVersion: meta.Version, Term: meta.Term, Size: meta.Size,
				LastLogIndex: meta.Index, LastLogTerm: meta.Term,
				Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
			}})
		if r := <-installed; r.Error != nil {
			t.Fatal(r.Error)
		}

		if err := voter.tier.transport.Tell(t.Context(), &raft.RequestVoteRequest{
			RPCHeader: header, Term: meta.Term + 10, LeadershipTransfer: true,
			LastLogIndex: staleIndex, LastLogTerm: staleTerm,
		}); err != nil {
			t.Fatal(err)
		}
		if term, _ := voter.stores.Stable.GetUint64([]byte(storage.VoteTermKey)); term == meta.Term+10 {
			t.Errorf("a candidate with last entry %d@%d got the vote, but the snapshot ends at %d@%d",
				staleIndex, staleTerm, meta.Index, meta.Term)
		}
	})
}
