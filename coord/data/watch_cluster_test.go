package data_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// Subtrees on the default strong, readonly and eventual routes.
const strongDir, readonlyDir, eventualDir = "/app", "/config/app", "/services/app"

func onMembers(t *testing.T, members int, f func(*testing.T, *coordtest.Cluster)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) { f(t, seeded.NewCluster(t, members)) })
}

// addClients returns member 0, and adds one client of each other kind.
func addClients(c *coordtest.Cluster) map[string]data.Tree {
	next := c.AddAgent(func(cfg *agent.Config) { cfg.MirrorBytes = -1 })
	uncached := c.Agent(next)
	relay := c.AddAgent(func(cfg *agent.Config) {
		cfg.Listen = net.JoinHostPort(nextHost(c.Host(next)), "7400")
	})
	behind := c.AddAgent(func(cfg *agent.Config) {
		cfg.Members = []string{net.JoinHostPort(c.Host(relay), "7400")}
	})
	return map[string]data.Tree{
		"member": c.Node(0), "agent without a cache": uncached, "relay": c.Agent(relay),
		"agent behind a relay": c.Agent(behind),
	}
}

// nextHost returns the address that a cluster gives to the node after the given one.
func nextHost(host string) string {
	ip := net.ParseIP(host).To4()
	ip[3]++
	return ip.String()
}

// transferLog writes transactions that set two znodes of a directory to their number.
type transferLog struct {
	dir   string
	zxids []tiers.Zxid // by number
}

func (l *transferLog) write(t *testing.T, tree data.Tree) {
	t.Helper()
	value := []byte(strconv.Itoa(len(l.zxids)))
	txn := new(data.Txn).Put(l.dir+"/a", value).Put(l.dir+"/z", value)
	stats, err := txn.Commit(t.Context(), tree)
	if err != nil {
		t.Fatal(err)
	}
	l.zxids = append(l.zxids, stats[0].Mzxid)
}

// startCheckedIndex starts an index that checks each mark and each later Get against the log. The
// returned function waits for the last transaction, and checks the zxids of the marks.
func (l *transferLog) startCheckedIndex(t *testing.T, name string, tree data.Tree) (finish func()) {
	t.Helper()
	numbers, previous := make(map[tiers.Zxid]int), len(l.zxids)-1
	onMark := func(e data.Event, values map[string]string) {
		n, _ := strconv.Atoi(values[l.dir+"/a"])
		if values[l.dir+"/a"] != values[l.dir+"/z"] || n < previous || !e.Consistent {
			t.Errorf("%s: state after transaction %d = %v, at %+v", name, previous, values, e)
		}
		numbers[e.Zxid], previous = n, n
		value, _, err := data.Get(t.Context(), tree, l.dir+"/z")
		if got, _ := strconv.Atoi(string(value)); err == nil && got < n {
			t.Errorf("%s: Get in %s = %d after an event with %d", name, l.dir, got, n)
		}
	}
	x := startIndex(t, tree, l.dir, indexOptions{onMark: onMark})
	return func() {
		x.awaitValue(l.dir+"/z", strconv.Itoa(len(l.zxids)-1))
		x.stop()
		for zxid, n := range numbers {
			if zxid < l.zxids[n] || n+1 < len(l.zxids) && zxid >= l.zxids[n+1] {
				t.Errorf("%s: the mark at %v in %s shows the transaction at %v", name, zxid, l.dir,
					l.zxids[n])
			}
		}
	}
}

func TestWatchDeliversStatesThatExisted(t *testing.T) {
	for _, role := range []coord.Role{coord.Voter, coord.Auto} {
		t.Run(string(role), func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) { testStatesThatExisted(t, role) })
		})
	}
}

func testStatesThatExisted(t *testing.T, role coord.Role) {
	c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
		if cfg.Role = role; role == coord.Auto {
			cfg.Voters = 3
		}
	}))
	clients := map[string]data.Tree{"voter": c.Node(0)}
	if role == coord.Auto {
		clients["non-voter"] = c.Node(c.AddMember())
	} else {
		clients = addClients(c)
	}
	logs := []*transferLog{{dir: strongDir}, {dir: readonlyDir}}
	var finish []func()
	for name, tree := range clients {
		for _, l := range logs {
			l.write(t, tree) // the initial state must include the client's own write
			finish = append(finish, l.startCheckedIndex(t, name, tree))
		}
	}
	transfer := func() {
		for range 10 {
			for _, l := range logs {
				l.write(t, c.Node(0))
			}
		}
	}
	for _, victim := range []int{1, 2} {
		transfer()
		c.Crash(victim)
		<-time.After(3 * time.Second)
		transfer()
		c.Restart(victim)
		c.WaitReady()
	}
	for _, f := range finish {
		f()
	}
}

func TestWatchOfEventualRouteIncludesOwnWrites(t *testing.T) {
	onMembers(t, 3, func(t *testing.T, c *coordtest.Cluster) {
		for name, tree := range addClients(c) {
			for _, dir := range []string{eventualDir, "/services"} { // the second encloses the first
				path := eventualDir + "/instance"
				putString(t, tree, path, name+dir)
				x := startIndex(t, tree, dir, indexOptions{})
				if got := x.values[path]; got != name+dir || x.marks[0].Consistent {
					t.Errorf("%s: initial value in %s = %q at %+v, want its own write, and no consistency",
						name, dir, got, x.marks[0])
				}
				<-time.After(time.Second) // concurrent writes at two members have no defined order
				putString(t, c.Node(1), path, "next")
				x.awaitValue(path, "next")
				x.stop()
			}
		}
	})
}

func TestWatchWorksAtOfflineAgent(t *testing.T) {
	cacheDir := t.TempDir() // must outlive the cluster
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		i := c.AddAgent(func(cfg *agent.Config) { cfg.Dir = cacheDir })
		dirs, written := []string{readonlyDir, eventualDir}, make(map[string]tiers.Zxid)
		for _, dir := range dirs {
			written[dir] = putString(t, c.Node(0), dir+"/a", "1").Mzxid
			startIndex(t, c.Agent(i), dir, indexOptions{}).stop()
		}
		<-time.After(10 * time.Second) // the agent saves its cache
		for _, restart := range []bool{false, true} {
			c.Isolate(i)
			if restart {
				c.Crash(i)
				c.Restart(i)
			}
			<-time.After(time.Minute)
			var indexes []*index
			for _, dir := range dirs {
				x := startIndex(t, c.Agent(i), dir, indexOptions{})
				indexes = append(indexes, x)
				mark := x.awaitValue(dir+"/a", "1")
				if dir == readonlyDir && mark.Zxid < written[dir] {
					t.Errorf("zxid of the mark = %v, want at least %v", mark.Zxid, written[dir])
				}
				if age := x.staleness(); age < time.Minute || age > 3*time.Minute {
					t.Errorf("staleness of %s = %v after an outage of a minute", dir, age)
				}
				putString(t, c.Node(0), dir+"/b", fmt.Sprint(restart))
			}
			c.Heal()
			for k, x := range indexes {
				x.awaitValue(dirs[k]+"/b", fmt.Sprint(restart))
				x.stop()
			}
			<-time.After(10 * time.Second)
		}
	})
}

func TestWatchReportsStalenessOfIsolatedMember(t *testing.T) {
	onMembers(t, 3, func(t *testing.T, c *coordtest.Cluster) {
		indexes := make(map[string]*index)
		for _, dir := range []string{strongDir, readonlyDir, eventualDir, "/"} { // "/" uses reads
			indexes[dir] = startIndex(t, c.Node(0), dir, indexOptions{})
		}
		// Syncs are up to 1.5 s apart, a member adds 0.2 s, and a feed reports every 0.5 s.
		const outage, maxIdle = 30 * time.Second, 2500 * time.Millisecond
		for _, isolated := range []bool{false, true, false} {
			if c.Heal(); isolated {
				c.Isolate(0)
			}
			<-time.After(outage)
			for dir, x := range indexes {
				if age := x.staleness(); isolated && age < outage || !isolated && age > maxIdle {
					t.Errorf("staleness of %s = %v; isolated: %t", dir, age, isolated)
				}
			}
		}
	})
}

func TestWatchReadsWhileZnodeIsHidden(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		writer := c.Node(0)
		for name, tree := range addClients(c) {
			for _, dir := range []string{strongDir, readonlyDir} {
				secret := dir + "/secret"
				putString(t, writer, secret, "1")
				x := startIndex(t, tree, dir, indexOptions{})
				setReadable(t, writer, secret, false)
				putString(t, writer, secret, "2")
				x.awaitSource(writer, dir+"/open", false)
				if got := x.values[secret]; got != "1" {
					t.Errorf("%s: hidden znode in %s = %q, want its last readable value", name, dir, got)
				}
				late := startIndex(t, tree, dir, indexOptions{})
				late.stop()
				if e := late.marks[0]; e.Hidden != 1 || e.Consistent {
					t.Errorf("%s: Complete event = %+v, want one hidden znode and no consistency", name, e)
				}
				setReadable(t, writer, secret, true)
				x.awaitValue(secret, "2")
				x.awaitSource(writer, dir+"/open", true)

				setReadable(t, writer, dir, false)
				x.await("an error", func() bool { return x.err != nil })
				if !errors.Is(x.err, tiers.ErrNoAuth) {
					t.Errorf("%s: error for an unreadable %s = %v, want ErrNoAuth", name, dir, x.err)
				}
				setReadable(t, writer, dir, true)
				<-time.After(time.Second)
			}
		}
	})
}

func TestWatchFollowsRouteChanges(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		writer, indexes := c.Node(0), make(map[string]*index)
		putString(t, writer, strongDir+"/nested/a", "1")
		for name, tree := range addClients(c) {
			indexes[name] = startIndex(t, tree, strongDir, indexOptions{})
		}
		route := func(prefix, tier string) coord.RouteChange {
			return coord.RouteChange{Set: []coord.Route{{Prefix: prefix, Tier: tier}}, Move: true}
		}
		for _, step := range []struct {
			change     coord.RouteChange
			consistent bool
		}{
			{route(strongDir+"/nested", coord.TierEventual), false},
			{coord.RouteChange{Remove: []string{strongDir + "/nested"}, Move: true}, true},
			{route(strongDir, coord.TierEventual), false},
			{route(strongDir, coord.TierReadonly), true},
		} {
			if _, err := writer.ChangeRoutes(t.Context(), step.change); err != nil {
				t.Fatalf("ChangeRoutes(%+v) = %v, want nil", step.change, err)
			}
			<-time.After(5 * time.Second)
			for name, x := range indexes {
				t.Logf("check the %s after %+v", name, step.change)
				x.awaitSource(writer, strongDir+"/nested/b", step.consistent)
				x.awaitValue(strongDir+"/nested/a", "1")
				if events := strings.Join(x.takeEvents(), ", "); strings.Contains(events, "deleted") {
					t.Errorf("%s: events after %+v = %s, want no deletion", name, step.change, events)
				}
			}
		}
	})
}

func TestWatchFollowsRestore(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		writer, dirs := c.Node(0), []string{strongDir, readonlyDir}
		for _, dir := range dirs {
			putString(t, writer, dir+"/a", "saved")
		}
		var backup bytes.Buffer
		if _, err := writer.Backup(t.Context(), &backup, false); err != nil {
			t.Fatal(err)
		}
		clients, indexes := addClients(c), make(map[*index]string)
		for _, dir := range dirs {
			putString(t, writer, dir+"/a", "later")
			putString(t, writer, dir+"/b", "later")
			for _, tree := range clients {
				x := startIndex(t, tree, dir, indexOptions{})
				x.awaitValue(dir+"/b", "later")
				indexes[x] = dir
			}
		}
		if _, err := writer.RestoreNow(t.Context(), &backup); err != nil {
			t.Fatal(err)
		}
		for x, dir := range indexes {
			mark := x.awaitValue(dir+"/a", "saved")
			if want := map[string]string{dir: "", dir + "/a": "saved"}; !maps.Equal(x.values, want) {
				t.Errorf("state after the restore = %v, want %v", x.values, want)
			}
			if mark.Zxid <= x.marks[0].Zxid {
				t.Errorf("zxid after the restore = %v, want more than %v", mark.Zxid, x.marks[0].Zxid)
			}
		}
	})
}

func TestWatchReadsSubtreeThatExceedsCache(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		const cacheSize = 8 << 10
		a := c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.MirrorBytes = cacheSize }))
		value := strings.Repeat("x", 2*cacheSize)
		putString(t, c.Node(0), readonlyDir+"/big/a", value)
		putString(t, c.Node(0), readonlyDir+"/small/a", "1")
		x := startIndex(t, a, readonlyDir+"/big", indexOptions{})
		x.awaitValue(readonlyDir+"/big/a", value)
		x.awaitSource(c.Node(0), readonlyDir+"/big/b", false)
		if x := startIndex(t, a, readonlyDir+"/small", indexOptions{}); !x.marks[0].Consistent {
			t.Error("the watch of a small sibling is not consistent")
		}
	})
}

func TestWatchReadsBeyondFeedLimit(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		const limit = 512
		a := c.Agent(c.AddAgent())
		var last tiers.Feed
		for range limit {
			feed, err := tiers.FeedOf(a.Tier(), tiers.FeedQuery{Path: strongDir, Cached: true})
			if err == nil {
				defer feed.Close()
				_, err = feed.Next(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			last = feed
		}
		x := startIndex(t, a, strongDir, indexOptions{})
		if mark := x.marks[0]; mark.Consistent {
			t.Errorf("Complete event = %+v, want an inconsistent mark", mark)
		}
		last.Close()
		x.awaitSource(a, strongDir, true)
	})
}

func TestWatchOmitsLargeValue(t *testing.T) {
	onMembers(t, 1, func(t *testing.T, c *coordtest.Cluster) {
		const size = 4<<20 + 1
		x := startIndex(t, c.Node(0), readonlyDir, indexOptions{})
		putString(t, c.Node(0), readonlyDir+"/large", strings.Repeat("x", size))
		e := x.awaitValue(readonlyDir+"/large", "")
		if e.Value != nil || e.Stat.DataLength != size || !e.Consistent {
			t.Errorf("event = %+v, want a consistent mark, no value and the size %d", e, size)
		}
	})
}
