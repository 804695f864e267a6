package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// reconfigure calls Reconfig at n as the super user, and fails the test on error.
func reconfigure(t *testing.T, n *Node, r tiers.Reconfig) tiers.View {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	r.Caller, r.Version = super, tiers.AnyConfig
	v, err := n.Reconfig(ctx, r)
	// The outcome is unknown after a leadership change. A retry resumes the reconfiguration.
	for errors.Is(err, tiers.ErrUnknownOutcome) && ctx.Err() == nil {
		t.Log("retrying:", err)
		v, err = n.Reconfig(ctx, r)
	}
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nversion=%x", int64(v.Stat.Mzxid)); !strings.HasSuffix(string(v.Data),
		want) || v.Zxid != v.Stat.Mzxid || v.Stat.Version != -1 {
		t.Errorf("Reconfig = %q with Stat %+v, want a version equal to the mzxid", v.Data, v)
	}
	return v
}

func number(n *Node) string {
	x, _, _ := n.member().strong.Number()
	return fmt.Sprint(x)
}

// spec returns a ZooKeeper server specification for n with the given ID and role.
func spec(n *Node, id, role string) string {
	host, port, _ := strings.Cut(n.Addr().String(), ":")
	return fmt.Sprintf("server.%s=%s:%s:%s:%s;2181", id, host, port, port, role)
}

// awaitPublished waits until the configuration at n lists exactly the given members.
func awaitPublished(t *testing.T, n *Node, of ...*Node) {
	t.Helper()
	var v tiers.View
	until(t, fmt.Sprintf("%d are published", len(of)), func() bool {
		v = readConfigZnode(t, n)
		return string(v.Data) == formatConfig(v, of...)
	})
}

func TestReconfigChecksErrorsInZooKeeperOrder(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testReconfigChecksErrorsInZooKeeperOrder)
}

func testReconfigChecksErrorsInZooKeeperOrder(t *testing.T, w *testNetwork) {
	alone := w.addNode(Config{Name: "alone", Dir: t.TempDir()})
	ready(t, alone)
	if _, err := alone.Reconfig(t.Context(), tiers.Reconfig{Joining: "?",
		Version: 99}); !errors.Is(err, tiers.ErrStandalone) {
		t.Errorf("Reconfig of a standalone member = %v, want ErrStandalone", err)
	}
	ns := w.startVoters(3)
	awaitPublished(t, ns[0], ns...)
	leader, others := leaderOf(t, ns)
	now := int64(readConfigZnode(t, leader).Stat.Mzxid)
	unreachable := "server.9=127.0.0.1:1:1:participant;127.0.0.1:2"
	for _, c := range []struct {
		desc string
		r    tiers.Reconfig
		want error
	}{
		{"version is checked before syntax", tiers.Reconfig{Joining: "?", Version: now + 1,
			Caller: super},
			tiers.ErrBadVersion},
		{"not a spec", tiers.Reconfig{Joining: "?", Version: now}, tiers.ErrBadArguments},
		{"two ports", tiers.Reconfig{Joining: "server.4=h:1:1:participant", Version: -1},
			tiers.ErrBadArguments},
		{"not a number", tiers.Reconfig{Leaving: "1,x", Version: -1}, tiers.ErrBadArguments},
		{"one voter remains", tiers.Reconfig{Leaving: number(ns[0]) + "," + number(ns[1]),
			Version: -1},
			tiers.ErrBadArguments},
		{"no voter remains", tiers.Reconfig{Whole: true, Version: -1}, tiers.ErrBadArguments},
		{"two numbers, one address", tiers.Reconfig{Joining: spec(ns[0],
			number(ns[1]), "participant"), Version: -1}, tiers.ErrBadArguments},
		{"unauthorized removal", tiers.Reconfig{Leaving: number(ns[0]), Version: now},
			tiers.ErrNoAuth},
		{"unauthorized addition", tiers.Reconfig{Joining: unreachable, Version: now},
			tiers.ErrNoAuth},
		{"unreachable server", tiers.Reconfig{Joining: unreachable, Version: now, Caller: super},
			tiers.ErrNewConfigNoQuorum},
	} {
		for _, n := range []*Node{leader, others[0]} {
			if _, err := n.Reconfig(t.Context(), c.r); !errors.Is(err, c.want) ||
				!strings.HasPrefix(err.Error(), "reconfig /zookeeper/config: ") {
				t.Errorf("%s, at %s: %v, want %v", c.desc, n.Name(), err, c.want)
			}
		}
	}
	var releases []func()
	for _, n := range ns { // any of them may be the leader by now
		release, err := n.member().changeLock.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		releases = append(releases, release)
	}
	if _, err := others[0].Reconfig(t.Context(), tiers.Reconfig{Version: now + 1}); !errors.Is(err,
		tiers.ErrReconfigInProgress) {
		t.Errorf("concurrent Reconfig = %v, want ErrReconfigInProgress", err)
	}
	for _, release := range releases {
		release()
	}
	if got := int64(readConfigZnode(t, leader).Stat.Mzxid); got != now {
		t.Errorf("rejected requests changed the configuration version from %x to %x, want no change",
			now, got)
	}

	// An empty change and the removal of an unknown server each create a new version.
	for _, r := range []tiers.Reconfig{{}, {Leaving: "77"}} {
		if v := reconfigure(t, others[0], r); int64(v.Stat.Mzxid) <= now ||
			string(v.Data) != formatConfig(v, ns...) {
			t.Errorf("Reconfig = %q with Stat %+v, want the same members at a newer version",
				v.Data, v.Stat)
		}
	}

	// The configuration znode's ACL can authorize other users.
	joe := tiers.Identity{Scheme: "digest", ID: "joe:x"}
	acl := tiers.Op{Kind: tiers.OpSetACL, Path: configNodePath, Version: -1,
		ACL: []tiers.ACL{{Perms: tiers.PermRead | tiers.PermWrite, Who: joe}}}
	if _, err := tiers.Do(t.Context(), leader.Tier(), tiers.Txn{Caller: super,
		Ops: []tiers.Op{acl}}); err != nil {
		t.Fatal(err)
	}
	if _, err := others[0].Reconfig(t.Context(),
		tiers.Reconfig{Caller: []tiers.Identity{joe}, Version: -1}); err != nil {
		t.Error(err)
	}
}

func TestRemovedMemberRejoinsThroughReconfig(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testRemovedMemberRejoinsThroughReconfig)
}

func testRemovedMemberRejoinsThroughReconfig(t *testing.T, w *testNetwork) {
	ns := w.startVoters(4)
	awaitPublished(t, ns[0], ns...)
	_, others := leaderOf(t, ns)
	removed, target := others[0], others[1]
	rest := slices.DeleteFunc(slices.Clone(ns), func(n *Node) bool { return n == removed })
	do(t, target.Tier(), 0, create("/a", tiers.Persistent))
	id := number(removed)
	v := reconfigure(t, target, tiers.Reconfig{Leaving: id})
	if string(v.Data) != formatConfig(v, rest...) {
		t.Errorf("configuration = %q, want %q", v.Data, formatConfig(v, rest...))
	}
	until(t, "the removed member reports ErrExpelled", func() bool {
		return errors.Is(removed.Expelled(), ErrExpelled)
	})
	if err := removed.ReadyErr(); !errors.Is(err, ErrExpelled) ||
		!strings.Contains(removed.Status().Reason, "removed") {
		t.Errorf("ReadyErr() = %v with reason %q, want ErrExpelled and a reason that mentions the removal",
			err, removed.Status().Reason)
	}
	if _, err := removed.Tier().Read(t.Context(), tiers.Query{Path: "/a"}); !errors.Is(err,
		tiers.ErrUnavailable) || !strings.Contains(err.Error(), "removed from the cluster") {
		t.Errorf("Read at the removed member = %v, want ErrUnavailable that mentions the removal",
			err)
	}
	if _, err := tiers.Do(t.Context(), removed.Tier(),
		tiers.Txn{Ops: []tiers.Op{create("/b", tiers.Persistent)}}); !errors.Is(err,
		tiers.ErrUnavailable) {
		t.Errorf("write at the removed member = %v, want ErrUnavailable", err)
	}
	// The member is still alive in gossip, but the leader must not add it again.
	leader, _ := leaderOf(t, rest)
	for range 3 {
		time.Sleep(time.Second) // five rounds of reconciliation
		if votes := votersOf(leader); len(votes) != 3 || slices.Contains(votes, removed.Name()) {
			t.Fatalf("voters = %v, want 3, without the removed member", votes)
		}
	}
	// The removal survives a leadership change and a restart of the removed member.
	if err := leader.member().strong.Handover(t.Context()); err != nil {
		t.Fatal(err)
	}
	cfg := removed.member().cfg
	cfg.Advertise = "" // it restarts at a new address
	if err := removed.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Join = []string{rest[0].Addr().String()}
	removed = w.addNode(cfg)
	until(t, "the restarted member reports ErrExpelled", func() bool {
		return errors.Is(removed.ReadyErr(), ErrExpelled)
	})

	// Adding it by its server ID restores the same member.
	reconfigure(t, target, tiers.Reconfig{Joining: spec(removed, id, "participant")})
	ready(t, removed)
	if removed.Expelled() != nil || number(removed) != id || len(votersOf(target)) != 4 {
		t.Errorf("Expelled() = %v, number %s, voters %v, want nil, the previous number and 4 voters",
			removed.Expelled(), number(removed), votersOf(target))
	}
	if _, err := removed.Tier().Read(t.Context(), tiers.Query{Path: "/a"}); err != nil {
		t.Error(err)
	}
	awaitPublished(t, removed, append(rest, removed)...)
}

func TestRemovedMemberRejoinsWithEmptyDirectory(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testRemovedMemberRejoinsWithEmptyDirectory)
}

func testRemovedMemberRejoinsWithEmptyDirectory(t *testing.T, w *testNetwork) {
	ns := w.startVoters(4)
	awaitPublished(t, ns[0], ns...)
	leader, others := leaderOf(t, ns)
	removed := others[0]
	rest := slices.DeleteFunc(slices.Clone(ns), func(n *Node) bool { return n == removed })
	id := number(removed)
	if err := removed.Close(); err != nil {
		t.Fatal(err)
	}
	reconfigure(t, leader, tiers.Reconfig{Leaving: id})
	for _, n := range rest {
		until(t, "the removed member leaves the roster", func() bool {
			return !slices.ContainsFunc(n.Status().Members,
				func(m Member) bool { return m.Name == removed.Name() })
		})
	}
	cfg := removed.member().cfg
	cfg.Dir, cfg.Advertise, cfg.Join = t.TempDir(), "", []string{leader.Addr().String()}
	again := w.addNode(cfg)
	ready(t, again)
	until(t, "the new member is a voter", func() bool {
		return slices.Contains(votersOf(leader),
			again.Name())
	})
	if number(again) == id {
		t.Errorf("member number = %s, want a new one", id)
	}
	awaitPublished(t, leader, append(rest, again)...)
}

func TestReconfigRemovesLeader(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testReconfigRemovesLeader)
}

func testReconfigRemovesLeader(t *testing.T, w *testNetwork) {
	ns := w.startVoters(4)
	awaitPublished(t, ns[0], ns...)
	for _, at := range []string{"leader", "another"} {
		leader, others := leaderOf(t, ns)
		target := others[0]
		if at == "leader" {
			target = leader
		}
		v := reconfigure(t, target, tiers.Reconfig{Leaving: number(leader)})
		if string(v.Data) != formatConfig(v, others...) {
			t.Errorf("Reconfig through %s = %q, want a configuration without the leader",
				at, v.Data)
		}
		until(t, "the removed leader reports ErrExpelled", func() bool {
			return leader.Expelled() != nil
		})
		ns = others
		if len(ns) == 3 {
			do(t, ns[1].Tier(), 0, create("/a", tiers.Persistent))
		}
	}
	do(t, ns[0].Tier(), 0, create("/a/b", tiers.Persistent))
}

func TestReconfigChangesRoles(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testReconfigChangesRoles)
}

func testReconfigChangesRoles(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	more := w.addNode(Config{Name: "m3", Dir: t.TempDir(),
		Join: []string{ns[0].Addr().String()}, Role: Replica, Tick: 500 * time.Millisecond})
	ready(t, more)
	until(t, "four are published", func() bool {
		return strings.Count(string(readConfigZnode(t,
			more).Data), "server.") == 4
	})
	leader, others := leaderOf(t, ns)

	// One request demotes the leader and promotes the replica.
	v := reconfigure(t, others[0], tiers.Reconfig{Joining: spec(leader,
		number(leader), "observer") + "," + spec(more, number(more), "participant")})
	if strings.Count(string(v.Data), ":observer") != 1 || !strings.Contains(string(v.Data),
		"server."+number(leader)+"="+leader.Addr().String()) {
		t.Errorf("configuration = %q, want the previous leader as the only observer", v.Data)
	}
	want := []string{"m3", others[0].Name(), others[1].Name()}
	slices.Sort(want)
	if got := votersOf(others[0]); !slices.Equal(got, want) {
		t.Errorf("voters %v, want %v", got, want)
	}
	// The demoted member is configured as a voter, but is not promoted automatically.
	now, rest := leaderOf(t, []*Node{others[0], others[1], more})
	m := now.member().roster.Members()[slices.IndexFunc(now.member().roster.Members(),
		func(m membership.Peer) bool { return m.Name == leader.Name() })]
	rank := membership.RankOf(now.member().strong.Registered(), m)
	if rank != strong.RankReplica || m.WantedRole != membership.Voter {
		t.Errorf("%+v has rank %d, want RankReplica with wanted role Voter", m, rank)
	}
	do(t, leader.Tier(), 0, create("/a", tiers.Persistent)) // it still serves requests

	// Replace the whole configuration: promote the previous leader and remove another member.
	out := rest[0]
	var members []string
	for _, n := range []*Node{leader, now, rest[1]} {
		members = append(members, spec(n, number(n), "participant"))
	}
	reconfigure(t, leader, tiers.Reconfig{Whole: true, Members: strings.Join(members, "\n") +
		"\nversion=0"})
	want = []string{leader.Name(), now.Name(), rest[1].Name()}
	slices.Sort(want)
	if got := votersOf(now); !slices.Equal(got, want) {
		t.Errorf("voters %v, want %v", got, want)
	}
	until(t, "the removed member reports ErrExpelled", func() bool { return out.Expelled() != nil })
}

// A majority of the new configuration must be reachable.
func TestReconfigRejectsChangeThatLosesQuorum(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testReconfigRejectsChangeThatLosesQuorum)
}

func testReconfigRejectsChangeThatLosesQuorum(t *testing.T, w *testNetwork) {
	ns := w.startVoters(4)
	awaitPublished(t, ns[0], ns...)
	leader, others := leaderOf(t, ns)
	if err := others[0].Abort(); err != nil {
		t.Fatal(err)
	}
	r := tiers.Reconfig{Leaving: number(others[1]) + "," + number(others[2]), Caller: super,
		Version: -1}
	if _, err := leader.Reconfig(t.Context(), r); !errors.Is(err, tiers.ErrNewConfigNoQuorum) {
		t.Errorf("Reconfig to two voters, one of them down = %v, want ErrNewConfigNoQuorum", err)
	}
	// The crashed voter is removed first, which keeps the quorum for the second removal.
	v := reconfigure(t, leader, tiers.Reconfig{Leaving: number(others[1]) + "," +
		number(others[0])})
	if string(v.Data) != formatConfig(v, leader, others[2]) {
		t.Errorf("configuration = %q, want the leader and one follower", v.Data)
	}
	do(t, leader.Tier(), 0, create("/a", tiers.Persistent))
}
