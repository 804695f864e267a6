package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// runChecksumCluster runs test on fake time, with a cluster of n voters that has the znode /a.
func runChecksumCluster(t *testing.T, n int, test func(*testing.T, *cluster, *member)) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, n)
		c.form()
		leader := c.leader("")
		leader.do(t, 0, create("/a", "right", tiers.Persistent))
		c.expectStates(divergence.OK, c.members...)
		test(t, c, leader)
	})
}

// diverge applies ops to only the given members, as if their logs had a different entry. The
// leader then commits an entry, so that all members record a checksum after the change.
func (c *cluster) diverge(members []*member, ops ...tiers.Op) {
	c.t.Helper()
	<-time.After(time.Second)
	synctest.Wait()
	for _, m := range members {
		from := tree.Origin{Member: 999, Incarnation: 1}
		_, last := m.tier.tree.Last(from.Member)
		if _, err := m.tier.tree.Apply(0, from, last+1, &tiers.Txn{Ops: ops}); err != nil {
			c.t.Fatal(err)
		}
	}
	if err := c.leader("").tier.commit(new(tree.Entry)); err != nil {
		c.t.Fatal(err)
	}
}

// expectStates waits three seconds, and checks the checksum state of the given members.
func (c *cluster) expectStates(want string, members ...*member) {
	c.t.Helper()
	<-time.After(3 * time.Second)
	for _, m := range members {
		if got := m.tier.Status().Checksum; got.State != want {
			c.t.Fatalf("checksum status of %s = %+v, want state %s", m.name, got, want)
		}
	}
}

// replaceData restarts m with empty stores and a new identity.
func (c *cluster) replaceData(m *member) {
	c.t.Helper()
	c.stop(m)
	leader := c.leader(m.name)
	if err := leader.tier.Remove(m.name); err != nil {
		c.t.Fatal(err)
	}
	log := raft.NewInmemStore()
	m.stores = &Stores{
		Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore(), Incarnation: m.stores.Incarnation,
	}
	c.start(m)
	addr, _ := c.addr(m.name)
	if err := leader.tier.Add(c.t.Context(),
		Server{Name: m.name, Address: addr, Voter: true}); err != nil {
		c.t.Fatal(err)
	}
}

// compactLog takes a snapshot on m and discards the log that it covers.
func (m *member) compactLog(t *testing.T) {
	t.Helper()
	m.tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 1 })
	if err := m.tier.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}

// expectRefusals checks that m immediately refuses every kind of client request.
func (m *member) expectRefusals(t *testing.T) {
	t.Helper()
	ctx, start := t.Context(), time.Now()
	read := func(q tiers.Query) error {
		q.Path, q.Want = "/a", tiers.WantData
		_, err := m.tier.Read(ctx, q)
		return err
	}
	errs := map[string]error{
		"linearizable read": read(tiers.Query{}),
		"read-only read":    read(tiers.Query{Local: true}),
		"prefix read":       read(tiers.Query{Prefix: true}),
		"sync":              tiers.Sync(ctx, m.tier, "/"),
		"watch":             m.tier.AddWatch("/a", tiers.ScopeData, new(eventCounter)),
	}
	_, errs["local read"] = m.tier.ReadLocal(tiers.Query{Path: "/a", Want: tiers.WantData})
	_, errs["write"] = tiers.Do(ctx, m.tier, tiers.Txn{Ops: []tiers.Op{set("/a", "x")}})
	_, errs["feed"] = m.tier.Feed(tiers.FeedQuery{Path: "/"})
	_, errs["backup"] = m.tier.Backup(ctx, io.Discard, "", nil)
	_, errs["outcome"] = m.tier.Outcome(ctx, tiers.WriteID{Member: 1, Incarnation: 1, Number: 1}, false)
	for name, err := range errs {
		if !errors.Is(err, errDiverged) || !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("%s at %s = %v, want a quarantine error", name, m.name, err)
		}
	}
	if took := time.Since(start); took > time.Second {
		t.Errorf("refusals took %v, want less than a second", took)
	}
	m.tier.Walk("/", func(z *Znode) bool {
		t.Errorf("Walk visited %s, want no znode", z.Path)
		return false
	})
}

// eventCounter is a Watcher that counts its events.
type eventCounter struct{ atomic.Int32 }

func (w *eventCounter) Notify(tiers.Event) { w.Add(1) }

func TestDivergedFollowerStopsServing(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m, watcher := c.others(leader)[0], new(eventCounter)
		m.do(t, 7, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		feed, err := m.tier.Feed(tiers.FeedQuery{Path: "/"})
		if err = errors.Join(err, m.tier.AddWatch("/b", tiers.ScopeData, watcher)); err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, m)
		m.expectRefusals(t)
		if !m.tier.ReadOnly() {
			t.Error("ReadOnly() = false, want true so that clients fail over")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := feed.Next(ctx); !errors.Is(err, errDiverged) {
			t.Errorf("open feed returned %v, want a quarantine error", err)
		}

		m.tier.Touch(7)
		leader.do(t, 0, create("/b", "", tiers.Persistent))
		c.expectStates(divergence.OK, c.others(m)...)
		if n, at := watcher.Load(), m.tier.Renewed(7); n != 0 || time.Since(at) < 4*time.Second {
			t.Errorf("%d watch events and a session renewal at %v, want neither", n, at)
		}
		if got := leader.tier.Status().Checksum.Quarantined; !slices.Equal(got, []string{m.name}) {
			t.Errorf("the leader lists %v as quarantined, want %s", got, m.name)
		}
	})
}

func TestQuarantinedVoterCountsTowardQuorumButNeverLeads(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m, healthy := c.others(leader)[0], c.others(leader)[1]
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, m)
		if err := leader.tier.HandoverTo(t.Context(), []string{m.name}); err == nil {
			t.Error("transferring leadership to the quarantined member succeeded")
		}
		c.stop(healthy)
		leader.do(t, 0, set("/a", "newer")) // now only the quarantined member could win an election
		c.stop(leader)
		c.start(healthy)
		<-time.After(10 * time.Second)
		if m.tier.lead.startedTerm.Load() != 0 {
			t.Fatal("the quarantined member became the leader")
		}
		c.start(leader)
		c.ready(healthy)
		if got := healthy.get(t, "/a"); got != "newer" {
			t.Errorf("/a = %q, want newer", got)
		}
	})
}

func TestDivergedLeaderTransfersLeadership(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		c.diverge([]*member{leader}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, leader)
		leader.expectRefusals(t)
		if got := c.leader(leader.name).get(t, "/a"); got != "right" || leader.tier.isLeader() {
			t.Errorf("/a = %q at the new leader, want right", got)
		}
		c.expectStates(divergence.OK, c.others(leader)...)
	})
}

func TestQuarantinedLeaderSendsNoSnapshot(t *testing.T) {
	runChecksumCluster(t, 1, func(t *testing.T, c *cluster, leader *member) {
		leader.compactLog(t)
		store := guardedSnapshots{leader.stores.Snapshots, leader.tier.engine, leader.tier.checksums}
		list, err := store.List()
		if err != nil {
			t.Fatal(err)
		}
		_, inFlight, err := store.Open(list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		defer inFlight.Close()
		leader.tier.quarantine.begin(1) // the only voter cannot transfer leadership
		if _, err := inFlight.Read(make([]byte, 1)); !errors.Is(err, errDiverged) {
			t.Errorf("reading an open snapshot = %v, want a quarantine error", err)
		}

		log := raft.NewInmemStore()
		joiner := &member{simNode: newSimNode(1),
			stores: &Stores{Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore()}}
		c.members = append(c.members, joiner)
		c.start(joiner)
		if err := leader.tier.raft.AddNonvoter("m2", "10.0.0.2:7400", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second)
		if applied := joiner.tier.applied.load(); applied != 0 || leader.tier.Leads() {
			t.Errorf("the new member applied index %d from a quarantined leader, want 0", applied)
		}
	})
}

func TestDivergedNonVoterIsQuarantined(t *testing.T) {
	runChecksumCluster(t, 2, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		if err := leader.tier.Demote(m.name); err != nil {
			t.Fatal(err)
		}
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, m)
		c.expectStates(divergence.OK, leader)
	})
}

func TestVoterChecksumOverridesNonVoterMajority(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		for _, m := range c.others(leader) {
			if err := leader.tier.Demote(m.name); err != nil {
				t.Fatal(err)
			}
		}
		c.diverge(c.others(leader), set("/a", "wrong"))
		c.expectStates(divergence.Diverged, c.others(leader)...)
		c.expectStates(divergence.OK, leader)
	})
}

func TestTwoOfFiveDivergedMembersAreQuarantined(t *testing.T) {
	runChecksumCluster(t, 5, func(t *testing.T, c *cluster, _ *member) {
		c.diverge(c.members[:2], set("/a", "wrong"))
		c.expectStates(divergence.Diverged, c.members[:2]...)
		c.expectStates(divergence.OK, c.members[2:]...)

		// The quarantined members must not form a majority of a smaller cluster.
		leader := c.leader("")
		for _, m := range c.members[2:] {
			if m != leader {
				if err := leader.tier.Remove(m.name); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.expectStates(divergence.OK, leader)
	})
}

func TestChecksumMismatchWithoutMajorityIsOnlyReported(t *testing.T) {
	for name, voters := range map[string]int{"two voters": 2, "three different replicas": 3} {
		t.Run(name, func(t *testing.T) {
			runChecksumCluster(t, voters, func(t *testing.T, c *cluster, leader *member) {
				for _, m := range c.others(leader) {
					synctest.Wait()
					m.tier.tree.Register("only on "+m.name, [16]byte{})
				}
				leader.do(t, 0, set("/a", "served"))
				c.expectStates(divergence.Conflict, c.members...)
				for _, m := range c.members {
					if got := m.get(t, "/a"); got != "served" ||
						len(m.tier.Status().Checksum.Differing) != voters-1 {
						t.Errorf("%s: /a = %q with status %+v, want served and all others differing",
							m.name, got, m.tier.Status().Checksum)
					}
				}
			})
		})
	}
}

func TestChecksumConflictIsResolvedWhenThirdVoterReturns(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m, down := c.others(leader)[0], c.others(leader)[1]
		c.stop(down)
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Conflict, leader, m)
		c.start(down)
		c.ready(down)
		<-time.After(10 * time.Second)
		c.expectStates(divergence.Diverged, m)
		c.expectStates(divergence.OK, leader, down)
	})
}

func TestQuarantineSurvivesRestartUntilDataIsReplaced(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, m)
		m.compactLog(t)
		c.stop(m)
		c.start(m)
		m.expectRefusals(t) // before any comparison
		c.expectStates(divergence.Diverged, m)

		c.replaceData(m)
		c.expectStates(divergence.OK, c.members...)
		if got, s := m.get(t, "/a"), leader.tier.Status().Checksum; got != "right" ||
			len(s.Quarantined) > 0 {
			t.Errorf("after the repair, /a = %q and the leader's status is %+v; want right and no quarantine", got, s)
		}
	})
}

func TestDivergedSnapshotIsDetectedPromptly(t *testing.T) {
	for _, source := range []string{"restart", "install"} {
		t.Run(source, func(t *testing.T) {
			runChecksumCluster(t, 5, func(t *testing.T, c *cluster, leader *member) {
				m := c.others(leader)[0]
				writer := m
				if source == "install" {
					writer = leader
				}
				// Only the snapshot is wrong: the writer's tree is corrected before the next entry.
				<-time.After(time.Second)
				change := []tree.Standing{{Member: 1, Rank: tree.RankReplica}}
				writer.tier.tree.SetStandings(change)
				writer.compactLog(t)
				change[0].Rank = tree.RankOwn
				writer.tier.tree.SetStandings(change)
				if source == "install" {
					c.replaceData(m)
				} else {
					c.stop(m)
					c.start(m)
				}
				if <-time.After(2 * m.tier.cfg.Heartbeat); m.tier.DivergenceErr() == nil {
					t.Errorf("status two heartbeats after loading = %+v, want a quarantine",
						m.tier.Status().Checksum)
				}
				c.expectStates(divergence.OK, c.others(m)...)
			})
		})
	}
}

// startWriter overwrites and creates znodes through m until the returned function is called.
func startWriter(t *testing.T, m *member) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			ops := []tiers.Op{set("/a", fmt.Sprint(i)), create("/a/n-", "", tiers.PersistentSequential)}
			m.tier.Submit(ctx, tiers.Txn{Ops: ops})
			<-time.After(10 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

func TestRoutineOperationsCauseNoChecksumMismatch(t *testing.T) {
	t.Parallel()
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		check := func(operation string) {
			for range 30 {
				<-time.After(100 * time.Millisecond)
				for _, m := range c.others(nil) {
					if s := m.tier.Status().Checksum; s.State == divergence.Diverged ||
						len(s.Differing) > 0 {
						t.Fatalf("after %s, status of %s = %+v, want no difference", operation,
							m.name, s)
					}
				}
			}
		}
		var backup bytes.Buffer
		if _, err := leader.tier.Backup(t.Context(), &backup, "", nil); err != nil {
			t.Fatal(err)
		}
		defer startWriter(t, leader)()
		m := c.others(leader)[0]
		c.stop(m)
		check("stopping a member")
		leader.compactLog(t)
		c.start(m)
		check("installing a snapshot")
		if _, err := leader.tier.restoreSeekable(t.Context(),
			bytes.NewReader(backup.Bytes())); err != nil {
			t.Fatal(err)
		}
		check("restoring a backup")
		c.replaceData(m)
		check("replacing a data directory")
		if err := leader.tier.Demote(m.name); err != nil {
			t.Fatal(err)
		}
		check("demoting a voter")
		for _, m := range c.members {
			if s := m.tier.Status(); s.Checksum.State != divergence.OK ||
				s.Checksum.Index+200 < s.Applied {
				t.Errorf("status of %s = %+v at index %d, want a recent match", m.name, s.Checksum,
					s.Applied)
			}
		}
	})
}

func TestChecksumMajorityOfOutdatedVoterSetCausesNoQuarantine(t *testing.T) {
	runChecksumCluster(t, 1, func(t *testing.T, _ *cluster, m *member) {
		outdated := []Server{{Name: "m2", Voter: true}}
		reply := checksumReply{Known: true, Sum: 2, VoterSet: voterSetHash([]string{"m2", "m3", "m4"})}
		got := m.tier.checksums.evaluate(1, 1, outdated, map[string]checksumReply{"m2": reply})
		if got != divergence.Conflict {
			t.Errorf("evaluate = %s, want conflict", got)
		}
	})
}

func TestChecksumsOfOtherVersionOrClusterAreNotCompared(t *testing.T) {
	runChecksumCluster(t, 1, func(t *testing.T, _ *cluster, m *member) {
		cluster := clusterOf(m.tier.tree)
		for q, want := range map[checksumRequest]bool{
			{Version: tree.ChecksumVersion, Cluster: cluster}:     true,
			{Version: tree.ChecksumVersion + 1, Cluster: cluster}: false,
			{Version: tree.ChecksumVersion, Cluster: cluster + 1}: false,
		} {
			q.Index = m.tier.applied.load()
			var r checksumReply
			body, _ := wire.Marshal(&q)
			b, err := m.tier.checksums.handle(t.Context(), body)
			if err = errors.Join(err, wire.Unmarshal(b, &r)); err != nil || r.Known != want {
				t.Errorf("handle(%+v) = %+v, %v; want known = %v", q, r, err, want)
			}
		}
	})
}
