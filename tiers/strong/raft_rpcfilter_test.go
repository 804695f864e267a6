package strong

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// A snapshot that is older than a member's applied index changes neither its tree nor its log.
func TestOlderSnapshotIsNotInstalled(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.member(c.Leader())
		follower := c.members[0]
		if follower == leader {
			follower = c.members[1]
		}
		write := func(name string) {
			t.Helper()
			if _, err := tiers.Do(
				t.Context(), leader.currentTier(),
				tiers.Txn{Ops: []tiers.Op{create(name, "", tiers.Persistent)}},
			); err != nil {
				t.Fatal(err)
			}
		}
		write("/old")
		if err := leader.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			write(fmt.Sprintf("/new%d", i))
		}
		if err := agreeSoon(t, c); err != nil {
			t.Fatal(err)
		}
		zxid, last := follower.currentTier().tree.Zxid(), follower.currentTier().raft.LastIndex()

		_, _, snapshots := leader.disk.Open()
		metas, err := snapshots.List()
		if err != nil || len(metas) == 0 {
			t.Fatalf("List() = %d snapshots, %v; want at least one", len(metas), err)
		}
		meta, r, err := snapshots.Open(metas[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		trans := leader.currentTier().transport
		self := trans.EncodePeer(
			raft.ServerID(leader.name), raft.ServerAddress(leader.ip+":7400"),
		)
		req := &raft.InstallSnapshotRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.name), Addr: self,
			SnapshotVersion: meta.Version, Term: leader.currentTier().raft.CurrentTerm(), Leader: self,
			LastLogIndex: meta.Index, LastLogTerm: meta.Term,
			Size: meta.Size, Configuration: raft.EncodeConfiguration(meta.Configuration),
			ConfigurationIndex: meta.ConfigurationIndex,
		}
		var resp raft.InstallSnapshotResponse
		if err := trans.InstallSnapshot(
			raft.ServerID(follower.name), raft.ServerAddress(follower.ip+":7400"), req, &resp, r,
		); err != nil || !resp.Success {
			t.Errorf("InstallSnapshot = %+v, %v; want success", resp, err)
		}
		if z := follower.currentTier().tree.Zxid(); z != zxid {
			t.Errorf("zxid after the old snapshot = %v, want %v", z, zxid)
		}
		// hasEntry identifies snapshots whose last entry is already in the log, which are also
		// skipped.
		tier := follower.currentTier()
		first := tier.raft.LastIndex()
		if !tier.rpcFilter.hasEntry(first, leader.currentTier().raft.CurrentTerm()) ||
			tier.rpcFilter.hasEntry(first, 77) ||
			tier.rpcFilter.hasEntry(first+1, leader.currentTier().raft.CurrentTerm()) {
			t.Error("hasEntry must report true for the last entry, and false for another term or a later index")
		}
		log, _, _ := follower.disk.Open()
		if n, err := log.LastIndex(); err != nil || n != last {
			t.Errorf("last log index = %d, want %d (error: %v)", n, last, err)
		}
		write("/after")
		if err := agreeSoon(t, c); err != nil {
			t.Error(err)
		}
	})
}

// agreeSoon calls agree with a timeout of one minute.
func agreeSoon(t *testing.T, c *faultCluster) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return c.agree(ctx)
}

// A follower whose disk stays full receives ever older entries, and then a snapshot. Its state must
// never move backward, and it catches up once it has free space.
func TestFollowerWithFullDiskNeverRegresses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, snapshotOften)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.member(c.Leader())
		follower := c.members[0]
		if follower == leader {
			follower = c.members[1]
		}
		var newest tiers.Zxid
		for i := range 400 {
			if i == 100 {
				follower.disk.Set(simdisk.Faults{Capacity: follower.disk.Used() + 1})
			}
			op := tiers.Op{
				Kind: tiers.OpSetData, Path: "/", Data: bytes.Repeat([]byte{byte(i)}, 50),
				Version: tiers.AnyVersion,
			}
			if _, err := tiers.Do(
				t.Context(), leader.currentTier(), tiers.Txn{Ops: []tiers.Op{op}},
			); err != nil {
				t.Fatal(err)
			}
			<-time.After(20 * time.Millisecond)
			z := follower.currentTier().tree.Zxid()
			if z < newest {
				t.Fatalf("write %d: the follower's zxid decreased from %v to %v", i, newest, z)
			}
			newest = z
		}
		follower.disk.Set(simdisk.Faults{})
		if err := agreeSoon(t, c); err != nil {
			t.Error(err)
		}
	})
}

// A deposed leader whose log extends beyond the snapshot that it receives must accept the entries
// after that snapshot.
func TestDeposedLeaderCatchesUpFromShorterSnapshot(t *testing.T) {
	watchdog := time.AfterFunc(30*time.Second, func() { panic("the leader spins") })
	defer watchdog.Stop()
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, func(c *Config) {
			tune := c.tune
			c.tune = func(rc *raft.Config) {
				tune(rc)
				rc.TrailingLogs = 1
			}
		})
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		old := c.member(c.Leader())
		var rest []*faultMember
		for _, m := range c.members {
			if m != old {
				rest = append(rest, m)
				c.net.Partition([]string{old.ip}, []string{m.ip})
			}
		}
		submit := func(m *faultMember, name string) *tiers.Pending {
			return m.currentTier().Submit(
				t.Context(), tiers.Txn{Ops: []tiers.Op{create(name, "", tiers.Persistent)}},
			)
		}
		for range 20 {
			old.currentTier().raft.Apply(tree.AppendEntry(nil, &tree.Entry{}), time.Second)
		}
		if _, err := submit(rest[0], "/new").Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := rest[0] // the old leader may not have stepped down yet
		if rest[1].currentTier().leaderTerm() != 0 {
			leader = rest[1]
		}
		if err := leader.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		mine, theirs := old.currentTier().raft.LastIndex(), leader.currentTier().raft.LastIndex()
		if mine <= theirs {
			t.Fatalf("the old log ends at %d, want it longer than the new one, which ends at %d",
				mine, theirs)
		}
		c.net.Heal()
		if err := agreeSoon(t, c); err != nil {
			t.Fatal(err)
		}
		for i := range 40 { // beyond the end of the old log
			if _, err := submit(rest[0], fmt.Sprintf("/after%d", i)).Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := agreeSoon(t, c); err != nil {
			t.Error(err)
		}
	})
}

// blockFirstSnapshot blocks writes to its first snapshot until let is closed.
type blockFirstSnapshot struct {
	raft.SnapshotStore
	unblock chan struct{}
	first   *atomic.Bool
}

func (s blockFirstSnapshot) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, tr raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, ci, tr)
	if err == nil && s.first.CompareAndSwap(false, true) {
		return slowSink{sink, s.unblock}, nil
	}
	return sink, err
}

// A local snapshot that completes after a newer one was installed must be discarded. Otherwise Raft
// would regard it as the latest, and reject the entries after the installed one.
func TestLocalSnapshotOlderThanInstalledOneIsDiscarded(t *testing.T) {
	watchdog := time.AfterFunc(30*time.Second, func() { panic("leader and member spin") })
	defer watchdog.Stop()
	unblock := make(chan struct{})
	runWithSimDisks(t, 3, func(c *Config) {
		tune := c.tune
		c.tune = func(rc *raft.Config) {
			tune(rc)
			rc.TrailingLogs = 1
		}
		if open := c.Stores; c.Name == "m3" {
			c.Stores = func() (*Stores, error) {
				s, err := open()
				unblock = make(chan struct{})
				s.Snapshots = blockFirstSnapshot{s.Snapshots, unblock, new(atomic.Bool)}
				return s, err
			}
		}
	}, func(t *testing.T, c *faultCluster) {
		leader, m := c.member(c.Leader()), c.members[2]
		if leader == m {
			if err := m.currentTier().Handover(t.Context()); err != nil {
				t.Fatal(err)
			}
			leader = c.awaitLeader(t)
		}
		leader.write(t, "/before")
		own := m.currentTier().raft.Snapshot()
		synctest.Wait()
		for _, other := range c.members[:2] {
			c.net.Partition([]string{m.ip}, []string{other.ip})
		}
		for i := range 10 {
			leader.write(t, fmt.Sprintf("/away%d", i))
		}
		if err := leader.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.net.Heal()
		for m.currentTier().tree.Zxid() < leader.currentTier().tree.Zxid() {
			<-time.After(10 * time.Millisecond)
		}
		close(unblock)
		if err := own.Error(); err == nil {
			t.Error("the outdated local snapshot succeeded, want an error")
		}
		for i := range 5 {
			leader.write(t, fmt.Sprintf("/after%d", i))
		}
		if err := agreeSoon(t, c); err != nil {
			t.Error(err)
		}
	})
}
