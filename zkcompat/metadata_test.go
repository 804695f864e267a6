package zkcompat_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

const (
	superLogin  = "super:test"
	superDigest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="

	// hiddenDir and its child hiddenZnode exist, unlike the other two.
	hiddenDir    = tiers.OwnPath + "/plans"
	hiddenZnode  = hiddenDir + "/merger"
	missingDir   = tiers.OwnPath + "/other"
	missingZnode = hiddenDir + "/other"

	// cacheDelay is ample time for a change to reach the agents.
	cacheDelay = 3 * time.Second
)

var hiddenPaths = []string{hiddenDir, hiddenZnode, missingDir, missingZnode, missingDir + "/child"}

// metadataSite is a ZooKeeper listener in a cluster that has hiddenZnode.
type metadataSite struct {
	directListener
	cluster *coordtest.Cluster
}

// metadataNodes add the listener's node to a cluster of one member, and return its index.
var metadataNodes = map[string]func(*coordtest.Cluster) int{
	"member": func(*coordtest.Cluster) int { return 0 },
	"agent":  func(c *coordtest.Cluster) int { return c.AddAgent() },
	"agent with a cache": func(c *coordtest.Cluster) int {
		return c.AddAgent(func(cfg *agent.Config) { cfg.Mirror = []string{tiers.OwnPath} })
	},
	"agent behind a relay": func(c *coordtest.Cluster) int {
		relay := c.AddAgent(func(cfg *agent.Config) { cfg.Listen = ":7400" })
		return c.AddAgent(func(cfg *agent.Config) { cfg.Members = []string{c.Host(relay) + ":7400"} })
	},
}

func newMetadataSite(t *testing.T, addNode func(*coordtest.Cluster) int) *metadataSite {
	s := &metadataSite{cluster: seeded.NewCluster(t, 1)}
	s.t = t
	for _, path := range []string{tiers.OwnPath, hiddenDir, hiddenZnode} {
		s.write(tiers.OpCreate, path)
	}

	i, node := addNode(s.cluster), tiers.Provider(s.cluster.Node(0))
	if i > 0 {
		node = s.cluster.Agent(i)
	}
	s.directListener = listenAt(t, s.cluster, i, node, func(c *zkcompat.Config, _ tiers.Provider) {
		c.SuperDigest = superDigest
	})
	<-time.After(cacheDelay)
	return s
}

func forEachMetadataSite(t *testing.T, test func(*testing.T, *metadataSite)) {
	t.Parallel()
	for name, addNode := range metadataNodes {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { test(t, newMetadataSite(t, addNode)) })
		})
	}
}

// write changes a znode at the member, as a super user.
func (s *metadataSite) write(kind tiers.OpKind, path string) {
	s.t.Helper()
	op := tiers.Op{Kind: kind, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion}
	txn := tiers.Txn{Caller: []tiers.Identity{identity.Super()}, Ops: []tiers.Op{op}}
	if _, err := tiers.Do(s.t.Context(), s.cluster.Node(0).Tier(), txn); err != nil {
		s.t.Fatal(err)
	}
}

// changeHiddenZnodes makes every kind of change below tiers.OwnPath.
func (s *metadataSite) changeHiddenZnodes() {
	s.t.Helper()
	s.write(tiers.OpCreate, missingDir)
	s.write(tiers.OpCreate, missingZnode)
	s.write(tiers.OpSetData, hiddenZnode)
	s.write(tiers.OpDelete, hiddenZnode)
	<-time.After(cacheDelay)
}

func (s *metadataSite) client() *rawClient {
	s.t.Helper()
	nc, err := s.network.Dial(s.t.Context(), s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { nc.Close() })
	return (&rawClient{t: s.t, nc: nc, replyTimeout: time.Minute}).openSession()
}

func (s *metadataSite) superClient() *rawClient {
	s.t.Helper()
	c := s.client()
	c.addDigestAuth(superLogin)
	return c
}

func (c *rawClient) countDescendants(path string) int32 {
	c.t.Helper()
	return c.do(jute.NodeOp{Op: jute.OpGetAllChildrenNumber, Path: path}, jute.CodeOK).Int()
}

// walk returns the descendants of path.
func (c *rawClient) walk(path string) (paths []string) {
	c.t.Helper()
	c.do(get(path, false), jute.CodeOK)
	for _, name := range c.do(list(path, false), jute.CodeOK).Strings() {
		child := strings.TrimSuffix(path, "/") + "/" + name
		paths = append(append(paths, child), c.walk(child)...)
	}
	return paths
}

// partCode reads the header of one result of a multi or multiRead, and the rest of an error.
func (r reply) partCode() jute.Code {
	var h jute.MultiHeader
	if _ = h.Decode(r.Decoder); h.Op == jute.OpError { // callers check the code
		return jute.Code(r.Int())
	}
	return jute.CodeOK
}

func (c *rawClient) findWatch(op jute.Opcode, path string, kind int32, want jute.Code) {
	c.t.Helper()
	c.expectReply(c.send(op, (&jute.PathInt{Path: path, Value: kind}).Append(nil)), want)
}

func (c *rawClient) expectHiddenZnodesMissing() {
	c.t.Helper()
	for _, path := range hiddenPaths {
		for _, op := range []jute.Opcode{
			jute.OpExists, jute.OpGetData, jute.OpGetACL, jute.OpGetChildren, jute.OpGetChildren2,
			jute.OpGetAllChildrenNumber,
		} {
			c.do(jute.NodeOp{Op: op, Path: path}, jute.CodeNoNode)
		}
	}
}

// expectOwnPathChildless checks every read of tiers.OwnPath that an agent's cache can serve.
func (c *rawClient) expectOwnPathChildless() {
	c.t.Helper()
	checkStat := func(read string, r reply) {
		c.t.Helper()
		if s := r.stat(); s.Czxid == 0 || s.NumChildren != 0 || s.Cversion != 0 || s.Pzxid != s.Czxid {
			c.t.Errorf("%s: Stat = %+v, want that of a znode that has never had children", read, s)
		}
	}
	checkStat("exists", c.do(exists(tiers.OwnPath, false), jute.CodeOK))

	r := c.do(get(tiers.OwnPath, false), jute.CodeOK)
	r.Buffer()
	checkStat("getData", r)

	r = c.do(jute.NodeOp{Op: jute.OpGetChildren2, Path: tiers.OwnPath}, jute.CodeOK)
	names := r.Strings()
	checkStat("getChildren2", r)

	ops := []jute.NodeOp{list(tiers.OwnPath, false), get(tiers.OwnPath, false)}
	r = c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeOK)
	r.partCode()
	names = append(names, r.Strings()...)
	r.partCode()
	r.Buffer()
	checkStat("multiRead", r)

	if names = append(names, c.walk(tiers.OwnPath)...); len(names) > 0 {
		c.t.Errorf("children of %s = %q, want none", tiers.OwnPath, names)
	}
}

func TestOnlySuperUserReadsMetadata(t *testing.T) {
	forEachMetadataSite(t, func(t *testing.T, s *metadataSite) {
		c, super := s.client(), s.superClient()
		for range 3 { // an agent caches a subtree that is read repeatedly
			super.do(get(hiddenZnode, false), jute.CodeOK)
			c.expectHiddenZnodesMissing()
			c.expectOwnPathChildless()
			<-time.After(time.Second)
		}

		r := c.do(jute.NodeOp{Op: jute.OpGetACL, Path: tiers.OwnPath}, jute.CodeOK)
		r.ACLs()
		if n := r.stat().NumChildren; n != 0 {
			t.Errorf("getACL: NumChildren = %d, want 0", n)
		}

		ops := []jute.NodeOp{get(hiddenZnode, false), list(hiddenDir, false), list("/zookeeper", false)}
		r = c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeOK)
		got := []jute.Code{r.partCode(), r.partCode(), r.partCode()}
		if want := []jute.Code{jute.CodeNoNode, jute.CodeNoNode, jute.CodeOK}; !slices.Equal(got, want) {
			t.Errorf("multiRead = %v, want %v", got, want)
		}
		if names := r.Strings(); !slices.Contains(names, "strata") {
			t.Errorf("multiRead: children of /zookeeper = %q, want strata among them", names)
		}

		ops = []jute.NodeOp{list(tiers.OwnPath, false)}
		r = super.expectReply(super.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeOK)
		r.partCode()
		if names := r.Strings(); !slices.Contains(names, "plans") {
			t.Errorf("super user's multiRead = %q, want plans among them", names)
		}

		for client, sees := range map[*rawClient]bool{c: false, super: true} {
			for _, root := range []string{"/", "/zookeeper", tiers.OwnPath} {
				paths := client.walk(root)
				if slices.Contains(paths, hiddenZnode) != sees {
					t.Errorf("super user %t: descendants of %s = %q", sees, root, paths)
				}
				start := time.Now()
				if n := client.countDescendants(root); int(n) != len(paths) {
					t.Errorf("super user %t: count of %s = %d, want %d", sees, root, n, len(paths))
				}
				if took := time.Since(start); took > time.Second {
					t.Errorf("super user %t: count of %s took %v, want a few round trips", sees, root, took)
				}
			}
		}
	})
}

func TestOfflineAgentHidesCachedMetadata(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newMetadataSite(t, metadataNodes["agent with a cache"])
		s.cluster.Crash(0)
		<-time.After(15 * time.Second)

		s.superClient().do(get(hiddenZnode, false), jute.CodeOK)
		c := s.client()
		c.expectHiddenZnodesMissing()
		c.expectOwnPathChildless()
		c.do(exists(hiddenZnode, true), jute.CodeNoNode)
	})
}

func TestWriteResultsDoNotRevealMetadata(t *testing.T) {
	forEachMetadataSite(t, func(t *testing.T, s *metadataSite) {
		c := s.client()
		for _, path := range hiddenPaths {
			want := map[jute.Opcode]jute.Code{
				jute.OpCreate: jute.CodeNoNode, jute.OpDelete: jute.CodeNoNode,
				jute.OpSetData: jute.CodeNoNode, jute.OpSetACL: jute.CodeNoNode,
				jute.OpCheck: jute.CodeNoNode,
			}
			if tiers.ParentPath(path) == tiers.OwnPath {
				want[jute.OpCreate] = jute.CodeNoAuth
			}
			for op, code := range want {
				for _, version := range []int32{-1, 0, 7} {
					q := jute.NodeOp{Op: op, Path: path, ACL: openACL, Version: version}
					c.do(q, code)
					if op == jute.OpSetACL { // not allowed in a multi
						continue
					}
					r := c.multi(create("/a", ""), q, create("/b", ""))
					got := []jute.Code{r.partCode(), r.partCode(), r.partCode()}
					if want := []jute.Code{jute.CodeOK, code, jute.CodeRuntimeInconsistency}; !slices.Equal(got, want) {
						t.Errorf("multi with %v of %s, version %d = %v, want %v", op, path, version, got, want)
					}
				}
			}
		}
		c.do(get("/a", false), jute.CodeNoNode)
		r := c.multi(create("malformed", ""), jute.NodeOp{Op: jute.OpCheck, Path: hiddenZnode})
		if got := r.partCode(); got != jute.CodeBadArguments {
			t.Errorf("malformed create before a hidden path = %v, want BadArguments", got)
		}

		// Any client of the members' port may create this directory.
		c.do(create(tiers.OwnPath+"/rules", ""), jute.CodeNoAuth)
		s.superClient().do(set(hiddenZnode, "new"), jute.CodeOK)
	})
}

func TestOnlySuperUserSetsQuotaOnMetadata(t *testing.T) {
	forEachMetadataSite(t, func(t *testing.T, s *metadataSite) {
		c, super := s.client(), s.superClient()
		c.do(create("/zookeeper/quota/zookeeper", ""), jute.CodeOK)
		for _, name := range []string{"zookeeper_stats", "strata", "strata/plans", "strata/plans/zookeeper_stats"} {
			q := create("/zookeeper/quota/zookeeper/"+name, "")
			c.do(q, jute.CodeNoAuth)
			super.do(q, jute.CodeOK)
		}
	})
}

func TestWatchesDoNotRevealMetadata(t *testing.T) {
	forEachMetadataSite(t, func(t *testing.T, s *metadataSite) {
		c, super := s.client(), s.superClient()
		super.addWatch("/", jute.AddRecursive)
		for _, path := range append([]string{"/", "/zookeeper", tiers.OwnPath}, hiddenPaths...) {
			c.addWatch(path, jute.AddPersistent)
			c.addWatch(path, jute.AddRecursive)
		}
		c.do(list(tiers.OwnPath, true), jute.CodeOK)
		for _, path := range hiddenPaths {
			c.do(get(path, true), jute.CodeNoNode)
			c.do(list(path, true), jute.CodeNoNode)
			c.findWatch(jute.OpCheckWatches, path, jute.WatchData, jute.CodeNoWatcher)
			c.do(exists(path, true), jute.CodeNoNode)
		}

		s.changeHiddenZnodes()
		c.expectNoEvent()
		super.expectEvent(created, missingDir)
		super.expectEvent(created, missingZnode)
		super.expectEvent(changed, hiddenZnode)
		super.expectEvent(deleted, hiddenZnode)

		// A watch that a change had consumed would reveal that change.
		c.findWatch(jute.OpCheckWatches, tiers.OwnPath, jute.WatchChildren, jute.CodeOK)
		c.findWatch(jute.OpCheckWatches, tiers.OwnPath, jute.WatchData, jute.CodeNoWatcher)
		for _, path := range hiddenPaths {
			for _, kind := range []int32{jute.WatchData, jute.WatchPersistent, jute.WatchRecursive} {
				c.findWatch(jute.OpRemoveWatches, path, kind, jute.CodeOK)
			}
			c.findWatch(jute.OpCheckWatches, path, jute.WatchAny, jute.CodeNoWatcher)
		}

		s.write(tiers.OpSetData, tiers.OwnPath)
		c.expectEvent(changed, tiers.OwnPath)
	})
}

func TestRestoredWatchesDoNotRevealMetadata(t *testing.T) {
	forEachMetadataSite(t, func(t *testing.T, s *metadataSite) {
		c := s.client()
		q := jute.SetWatches{
			Since: 1, Data: hiddenPaths, Exist: hiddenPaths,
			Children:   append([]string{tiers.OwnPath}, hiddenPaths...),
			Persistent: []string{tiers.OwnPath, hiddenDir}, Recursive: []string{"/", hiddenDir},
		}
		c.sendWithXid(xidSetWatches, jute.OpSetWatches2, q.Append(nil, true))
		for _, path := range slices.Concat(hiddenPaths, hiddenPaths) { // the data and child watches
			c.expectEvent(deleted, path)
		}
		c.expectReply(xidSetWatches, jute.CodeOK)

		s.changeHiddenZnodes()
		c.expectNoEvent()
		for _, kind := range []int32{jute.WatchData, jute.WatchPersistent, jute.WatchRecursive} {
			c.findWatch(jute.OpCheckWatches, hiddenDir, kind, jute.CodeOK)
		}

		super := s.superClient()
		q.Data, q.Exist, q.Children = []string{}, []string{missingDir}, []string{tiers.OwnPath}
		super.sendWithXid(xidSetWatches, jute.OpSetWatches, q.Append(nil, false))
		super.expectEvent(created, missingDir)
		super.expectEvent(children, tiers.OwnPath)
	})
}

func TestListingsOmitMetadata(t *testing.T) {
	t.Parallel()
	sessions := []zkhost.Session{{ID: 1, Ephemerals: []string{"/visible", hiddenDir}}}
	ts := newTestServer(t, func(c *testConfig) {
		c.SuperDigest, c.FourLetterWords = superDigest, []string{"*"}
		c.SessionList = func() []zkhost.Session { return sessions }
	})
	super := ts.connect()
	super.addDigestAuth(superLogin)
	super.do(create(tiers.OwnPath, ""), jute.CodeOK)
	for _, path := range sessions[0].Ephemerals {
		super.do(ephemeral(path), jute.CodeOK)
		super.do(get(path, true), jute.CodeOK)
	}
	ts.connect().do(exists(missingDir, true), jute.CodeNoNode)

	for word, command := range map[string]string{"dump": "dump", "wchc": "watches", "wchp": "watches_by_path"} {
		if got := ts.fourLetterWord(word); strings.Contains(got, tiers.OwnPath) || !strings.Contains(got, "/visible") {
			t.Errorf("%s = %q, want only /visible", word, got)
		}
		if got := ts.command(command); !strings.Contains(got, hiddenDir) {
			t.Errorf("command %s = %s, want it to contain %s", command, got, hiddenDir)
		}
	}
	if got := ts.command("watches"); !strings.Contains(got, missingDir) {
		t.Errorf("command watches = %s, want it to contain %s", got, missingDir)
	}

	listEphemerals := func(c *rawClient) []string {
		return c.expectReply(c.send(jute.OpGetEphemerals, jute.AppendString(nil, "/")), jute.CodeOK).Strings()
	}
	if got := listEphemerals(super); len(got) != 2 {
		t.Errorf("super user's getEphemerals = %q, want both znodes", got)
	}
	if got := listEphemerals(ts.resume(super, 0)); !slices.Equal(got, []string{"/visible"}) {
		t.Errorf("getEphemerals after resuming without a login = %q, want only /visible", got)
	}
}

// churningTier creates a znode in churnDir before each count of the hidden znodes, until it has
// created the given number.
type churningTier struct {
	*memtier.Tier
	churnDir  string
	remaining atomic.Int32
}

func (c *churningTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if q.Want == tiers.WantDescendants && q.Path == tiers.OwnPath {
		if n := c.remaining.Add(-1); n >= 0 {
			op := tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprint(c.churnDir, "/", n), ACL: tiers.OpenACL}
			c.Submit(ctx, tiers.Txn{Caller: []tiers.Identity{identity.Super()}, Ops: []tiers.Op{op}})
		}
	}
	return c.Tier.Follow(ctx, q, after)
}

func TestCountOfVisibleZnodesIgnoresConcurrentWrites(t *testing.T) {
	t.Parallel()
	const endless = 1000
	for name, tc := range map[string]struct {
		churnDir string
		creates  int32
	}{
		"a few hidden creates":    {tiers.OwnPath, 3},
		"endless visible creates": {"/busy", endless},
		"endless hidden creates":  {tiers.OwnPath, endless},
	} {
		t.Run(name, func(t *testing.T) {
			forEachIOMode(t, func(t *testing.T, mode option) {
				tier := &churningTier{Tier: memtier.New(memtier.Options{}), churnDir: tc.churnDir}
				t.Cleanup(tier.Close)
				ts := newTestServerWithTier(t, tier.Tier, tier, mode, func(c *testConfig) { c.SuperDigest = superDigest })
				c, super := ts.connect(), ts.connect()
				super.addDigestAuth(superLogin)
				c.do(create("/busy", ""), jute.CodeOK)
				c.do(create("/zookeeper/dir", ""), jute.CodeOK)
				if tc.creates < endless { // the last attempt of an endless series is only bounded
					c.do(create("/zookeeper/dir/child", ""), jute.CodeOK)
				}
				want := c.countDescendants("/zookeeper") + 1
				private := create(tiers.OwnPath, "")
				private.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("auth")}}
				super.do(private, jute.CodeOK)
				super.do(create(hiddenDir, ""), jute.CodeOK)

				tier.remaining.Store(tc.creates)
				count := c.sendOp(jute.NodeOp{Op: jute.OpGetAllChildrenNumber, Path: "/zookeeper"})
				later := c.sendOp(create("/zookeeper/dir/later", ""))
				if got := c.expectReply(count, jute.CodeOK).Int(); got != want {
					t.Errorf("count = %d, want %d", got, want)
				}
				c.expectReply(later, jute.CodeOK)
				if tc.creates == endless && tier.remaining.Load() <= 0 {
					t.Errorf("the server has read the count %d times, want a few attempts", endless)
				}
			})
		})
	}
}

// untrustedTier ignores the identities of a read, as a member does for an untrusted agent.
type untrustedTier struct{ *memtier.Tier }

func (u untrustedTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	q.Caller = nil
	return u.Tier.Follow(ctx, q, after)
}

func TestCountSucceedsIfServerMayNotReadMetadata(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		tier := untrustedTier{memtier.New(memtier.Options{})}
		t.Cleanup(tier.Close)
		ts := newTestServerWithTier(t, tier.Tier, tier, mode, func(c *testConfig) { c.SuperDigest = superDigest })
		c, super := ts.connect(), ts.connect()
		super.addDigestAuth(superLogin)
		want := map[string]int32{"/": c.countDescendants("/") + 1, "/zookeeper": c.countDescendants("/zookeeper") + 1}
		private := create(tiers.OwnPath, "")
		private.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("auth")}}
		super.do(private, jute.CodeOK)
		for path, n := range want {
			if got := c.countDescendants(path); got != n {
				t.Errorf("count of %s = %d, want %d", path, got, n)
			}
		}
	})
}

// stalledTier never completes a count of descendants.
type stalledTier struct{ *memtier.Tier }

func (s stalledTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if q.Want == tiers.WantDescendants {
		return new(tiers.Pending)
	}
	return s.Tier.Follow(ctx, q, after)
}

func TestCountOfVisibleZnodesFailsWhenConnectionCloses(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		tier := stalledTier{memtier.New(memtier.Options{})}
		t.Cleanup(tier.Close)
		ts := newTestServerWithTier(t, tier.Tier, tier, mode)
		c := ts.connect()
		count := c.sendOp(jute.NodeOp{Op: jute.OpGetAllChildrenNumber, Path: "/"})
		ts.waitFor("the count is in flight", func() bool { return ts.server.Stats().Outstanding == 1 })
		ts.server.DisconnectAll()
		c.expectReply(count, jute.CodeConnectionLoss)
		c.expectClosed()
	})
}
