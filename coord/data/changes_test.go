package data_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// logCluster has three members and an agent. /sched is strong, /feed is readonly, and both keep a
// change log from the cluster's start.
type logCluster struct {
	*coordtest.Cluster
	t     *testing.T
	agent strata.Client
}

func onLogCluster(t *testing.T, size int64, f func(t *testing.T, c *logCluster)) {
	t.Parallel()
	const untilToday = 27 * 365 * 24 * time.Hour // fake time starts in 2000, before zxids follow the clock
	faketime.TestWithin(t, untilToday+faketime.DefaultLimit, func(t *testing.T) {
		time.Sleep(untilToday)
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1), coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.InitialRoutes = []coord.Route{
				{Prefix: "/sched", Tier: coord.TierStrong, Changes: size},
				{Prefix: "/feed", Tier: coord.TierReadonly, Changes: size},
			}
		}))
		c.SetLatency(time.Millisecond, 3*time.Millisecond)
		agent := c.Agent(c.AddAgent())
		c.WaitReady()
		f(t, &logCluster{c, t, agent})
	})
}

// cursor writes path, and returns the zxid of that commit.
func (c *logCluster) cursor(path string) tiers.Zxid {
	c.t.Helper()
	stat, err := data.Put(c.t.Context(), c.agent, path, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return stat.Mzxid
}

func (c *logCluster) changeRoutes(change coord.RouteChange) {
	c.t.Helper()
	if _, err := c.Node(0).ChangeRoutes(c.t.Context(), change); err != nil {
		c.t.Fatal(err)
	}
}

// consumer runs Changes in the background.
type consumer struct {
	mu      sync.Mutex
	commits []string // each as a list of "PATH OLD>NEW"
	cursor  tiers.Zxid
	err     error
}

func consume(t *testing.T, n data.Tree, path string, after tiers.Zxid) *consumer {
	c := &consumer{cursor: after}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for commit, err := range data.Changes(t.Context(), n, path, after) {
			c.mu.Lock()
			if c.err = err; err == nil {
				c.add(t, commit)
			}
			c.mu.Unlock()
		}
	})
	return c
}

func (c *consumer) add(t *testing.T, commit data.Commit) {
	if commit.Zxid <= c.cursor {
		t.Errorf("commit %v follows the cursor %v", commit.Zxid, c.cursor)
	}
	c.cursor = commit.Zxid
	var changes []string
	for _, x := range commit.Changes {
		changes = append(changes, fmt.Sprintf("%s %s>%s", x.Path, describeState(x.Old), describeState(x.New)))
	}
	if len(changes) > 0 {
		c.commits = append(c.commits, strings.Join(changes, ", "))
	}
}

func describeState(z data.Znode) string {
	if !z.Exists() {
		return "none"
	}
	return string(z.Value)
}

// want checks the commits and the error that the consumer has received after the given time.
func (c *consumer) want(t *testing.T, within time.Duration, wantErr error, want ...string) {
	t.Helper()
	time.Sleep(within)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.commits, want) || !errors.Is(c.err, wantErr) {
		t.Errorf("received %q, %v; want %q, %v", c.commits, c.err, want, wantErr)
	}
}

// promptly is far below the interval of an idle consumer's reads, so only a watch event can meet it.
const promptly = 100 * time.Millisecond

func TestChangesDeliversCommitsOfEveryWriterOnBothRoutes(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		ctx := t.Context()
		for _, top := range []string{"/sched", "/feed"} {
			cursor := c.cursor(top)
			consumers := []*consumer{consume(t, c.Node(1), top, cursor), consume(t, c.agent, top, cursor)}
			time.Sleep(promptly)

			mustPut(t, c.Node(0), top+"/a", []byte("1"))
			if _, err := new(data.Txn).Put(top+"/b", []byte("x")).Put(top+"/a", []byte("2")).Put(top+"/a", []byte("3")).
				Put(top+"/brief", nil).Delete(top+"/brief").Put("/other", nil).Commit(ctx, c.agent); err != nil {
				t.Fatal(err)
			}
			want := []string{top + "/a none>1", top + "/a 1>3, " + top + "/b none>x"}
			for _, x := range consumers {
				x.want(t, promptly, nil, want...)
			}

			worker, err := c.Node(2).NewSession(ctx, 10*time.Second)
			if err == nil {
				_, err = new(data.Txn).CreateEphemeral(top+"/worker", []byte("w")).Commit(ctx, worker)
			}
			if err == nil {
				_, err = data.Put(ctx, c.agent, top+"/ttl", []byte("t"), data.TTL(time.Second))
			}
			if err = errors.Join(err, worker.Close(ctx)); err != nil {
				t.Fatal(err)
			}
			want = append(want, top+"/worker none>w", top+"/ttl none>t", top+"/worker w>none", top+"/ttl t>none")
			for _, x := range append(consumers, consume(t, c.Node(2), top, cursor)) {
				x.want(t, time.Minute, nil, want...)
			}
		}
	})
}

func TestChangesContinuesThroughOutageAndWipedMember(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		cursor := c.cursor("/sched/a")
		x := consume(t, c.agent, "/sched", cursor)
		var want []string
		write := func() {
			path := fmt.Sprint("/sched/", len(want))
			mustPut(t, c.Node(c.Leader()), path, []byte("v"))
			want = append(want, path+" none>v")
		}
		write()
		x.want(t, promptly, nil, want...)
		for i := range 3 {
			c.Crash(i)
		}
		x.want(t, time.Minute, nil, want...)
		for i := range 3 {
			c.Restart(i)
		}
		c.WaitReady()
		write()
		c.Crash(2)
		c.Wipe(2)
		c.Restart(2)
		c.WaitReady()
		write()
		x.want(t, 10*time.Second, nil, want...)
		consume(t, c.Node(2), "/sched", cursor).want(t, promptly, nil, want...)
	})
}

func TestCursorAheadOfMemberIsRefusedOnlyWithQuorum(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		lagging := (c.Leader() + 1) % 3
		leader := c.Node(c.Leader())
		c.Isolate(lagging)
		stat, err := leader.Put(t.Context(), "/feed/a", []byte("1"))
		if err != nil {
			t.Fatal(err)
		}
		mustPut(t, leader, "/feed/a", []byte("2"))
		valid := consume(t, c.Node(lagging), "/feed", stat.Mzxid)
		invalid := consume(t, c.Node(lagging), "/feed", stat.Mzxid+1000)
		valid.want(t, time.Minute, nil)
		invalid.want(t, 0, nil)

		c.Heal()
		valid.want(t, time.Minute, nil, "/feed/a 1>2")
		invalid.want(t, 0, strata.ErrCompacted)
	})
}

func TestIdleConsumerOutlastsWritesToOtherPaths(t *testing.T) {
	onLogCluster(t, 4<<10, func(t *testing.T, c *logCluster) {
		cursor := c.cursor("/sched/busy")
		idle := []*consumer{consume(t, c.Node(1), "/sched/idle", cursor), consume(t, c.agent, "/sched/idle", cursor)}
		time.Sleep(promptly)
		for range 10 { // replaces the whole log between two reads of the consumers
			mustPut(t, c.Node(0), "/sched/busy", make([]byte, 1<<10))
		}
		mustPut(t, c.Node(0), "/sched/idle", []byte("1"))
		last := c.cursor("/sched/busy")
		for _, x := range idle {
			x.want(t, 2*time.Second, nil, "/sched/idle none>1")
			if x.mu.Lock(); x.cursor != last {
				t.Errorf("cursor of an idle consumer = %v, want %v", x.cursor, last)
			}
			x.mu.Unlock()
		}
		consume(t, c.agent, "/sched/busy", cursor).want(t, promptly, strata.ErrCompacted)
	})
}

func TestRouteChangeKeepsOrRestartsChangeLog(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		set := func(r coord.Route) { c.changeRoutes(coord.RouteChange{Set: []coord.Route{r}, Move: true}) }
		x := consume(t, c.agent, "/sched/jobs", c.cursor("/sched/jobs"))
		set(coord.Route{Prefix: "/sched", Tier: coord.TierReadonly, History: 3})
		set(coord.Route{Prefix: "/unrelated", Tier: coord.TierStrong})
		mustPut(t, c.agent, "/sched/jobs", []byte("1"))
		x.want(t, promptly, nil, "/sched/jobs >1")

		for _, step := range []struct {
			change func()
			want   error
		}{
			{func() { set(coord.Route{Prefix: "/sched/nested", Tier: coord.TierEventual}) }, strata.ErrCompacted},
			{func() { c.changeRoutes(coord.RouteChange{Remove: []string{"/sched/nested"}, Move: true}) }, strata.ErrCompacted},
			{func() { set(coord.Route{Prefix: "/sched", Tier: coord.TierStrong, Changes: -1}) }, strata.ErrNoChangeLog},
		} {
			x := consume(t, c.agent, "/sched/jobs", c.cursor("/sched/jobs"))
			step.change()
			x.want(t, 5*time.Second, step.want)
		}

		cursor := c.cursor("/sched/jobs")
		set(coord.Route{Prefix: "/sched", Tier: coord.TierStrong, Changes: 1 << 20})
		consume(t, c.agent, "/sched/jobs", cursor).want(t, promptly, strata.ErrCompacted)
	})
}

func TestRestoreInvalidatesCursorsAndBackupOmitsChanges(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		ctx := t.Context()
		mustPut(t, c.agent, "/sched/a", []byte("replaced secret"))
		x := consume(t, c.agent, "/sched", c.cursor("/sched/a"))
		var backup bytes.Buffer
		if _, err := c.Node(0).Backup(ctx, &backup, false); err != nil || bytes.Contains(backup.Bytes(), []byte("replaced secret")) {
			t.Fatalf("Backup = %v, want one without the replaced value", err)
		}
		if _, err := c.Node(0).Restore(ctx, &backup); err != nil {
			t.Fatal(err)
		}
		x.want(t, 5*time.Second, strata.ErrCompacted)

		s, err := data.GetSubtree(ctx, c.agent, "/sched")
		if err != nil {
			t.Fatal(err)
		}
		mustPut(t, c.agent, "/sched/a", []byte("1"))
		consume(t, c.agent, "/sched", s.Zxid).want(t, promptly, nil, "/sched/a >1")
	})
}

func TestCursorOfEarlierClusterIsRefused(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		cursor := c.cursor("/sched/old")
		for i := range 3 {
			c.Crash(i)
			c.Wipe(i)
		}
		for i := range 3 {
			c.Restart(i)
		}
		n := c.Node(c.Leader())
		for range 10 { // more commits than the earlier cluster had
			mustPut(t, n, "/sched/new", nil)
		}
		consume(t, n, "/sched", cursor).want(t, promptly, strata.ErrCompacted)
	})
}

func TestChangesExplainsWhyPathHasNoLog(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		c.changeRoutes(coord.RouteChange{Set: []coord.Route{
			{Prefix: "/flags", Tier: coord.TierReadonly, MaxStaleness: time.Minute},
			{Prefix: "/feed/nested", Tier: coord.TierStrong},
		}})
		for _, tc := range []struct {
			path  string
			after tiers.Zxid
			want  error
			text  string
		}{
			{"/flags/a", 0, strata.ErrNoChangeLog, "strata routes set /flags=readonly,max-staleness=1m0s,changes=64MiB"},
			{"/app/a", 0, strata.ErrNoChangeLog, "strata routes set /app/a=strong,changes=64MiB"},
			{"/a $(b)", 0, strata.ErrNoChangeLog, "strata routes set PREFIX=strong,changes=64MiB"},
			{"/feed/nested", 0, strata.ErrNoChangeLog, "strata routes set /feed/nested=strong,changes=64MiB"},
			{"/feed", 0, strata.ErrContract, "contains the route /feed/nested"},
			{"/services/a", 0, strata.ErrContract, "route the path to the strong tier"},
			{"/zookeeper/strata", 0, strata.ErrContract, "no change log records /zookeeper"},
			{"sched", 0, strata.ErrBadArguments, "sched"},
			{"/sched", -1, strata.ErrBadArguments, "negative"},
		} {
			for _, n := range []strata.Client{c.Node(1), c.agent} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				var err error
				for _, err = range data.Changes(ctx, n, tc.path, tc.after) {
				}
				cancel()
				if !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.text) {
					t.Errorf("Changes(%q) = %v, want %v with %q", tc.path, err, tc.want, tc.text)
				}
			}
		}
	})
}

func TestChangesEndsWhenNodeIsClosed(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		n := c.Agent(c.AddAgent())
		x := consume(t, n, "/sched", c.cursor("/sched/a"))
		x.want(t, time.Minute, nil)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		x.want(t, promptly, strata.ErrClosed)
	})
}

func TestChangesRemovesItsWatchWhenConsumerStops(t *testing.T) {
	onLogCluster(t, 1<<20, func(t *testing.T, c *logCluster) {
		n, cursor := c.Node(1), c.cursor("/sched/a")
		before := n.Status().Watches
		writer := time.AfterFunc(time.Second, func() { _, _ = n.Put(t.Context(), "/sched/a", []byte("1")) })
		defer writer.Stop()
		for commit, err := range data.Changes(t.Context(), n, "/sched", cursor) {
			if err != nil {
				t.Fatal(err)
			}
			commit.Changes[0].New.Value[0] = 'x' // must not change the tree
			break
		}
		if after := n.Status().Watches; after != before {
			t.Errorf("watches = %d after the loop, want %d", after, before)
		}
		if value, _, err := n.Get(t.Context(), "/sched/a"); string(value) != "1" {
			t.Errorf("Get = %q, %v; want the written value", value, err)
		}
	})
}
