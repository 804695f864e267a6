package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// flakyUpstream is an upstream that a test can disconnect. It counts the znodes that it sends.
type flakyUpstream struct {
	fakeUpstream

	name         string
	disconnected atomic.Bool
	sent         atomic.Int64 // znodes
}

func newFlakyUpstream(t *testing.T, name string) *flakyUpstream {
	local := memtier.Full
	local.Tier, local.Linearizable = "readonly", false
	tree := memtier.New(memtier.Options{Contract: local})
	t.Cleanup(tree.Close)
	return &flakyUpstream{Tier: tree, tree: tree, name: name}
}

var errDisconnected = fmt.Errorf("%w: disconnected", tiers.ErrUnavailable)

func (d *flakyUpstream) Whereabouts() (string, []string) {
	if d.disconnected.Load() {
		return "", nil
	}
	return d.name, []string{"m:1"}
}

func (d *flakyUpstream) Prefixes() []string { return []string{"/"} }
func (d *flakyUpstream) Cut() bool          { return d.disconnected.Load() }

func (d *flakyUpstream) Connectivity() agentclient.Connectivity { return connectivityOf(d) }

func (d *flakyUpstream) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if d.disconnected.Load() {
		return tiers.View{}, errDisconnected
	}
	return d.fakeUpstream.Read(ctx, q)
}

func (d *flakyUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if d.disconnected.Load() {
		return nil, errDisconnected
	}
	f, err := d.tree.Feed(q)
	return &countingFeed{f, d}, err
}

type countingFeed struct {
	tiers.Feed
	d *flakyUpstream
}

func (f *countingFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if f.d.disconnected.Load() {
		return nil, errDisconnected
	}
	if err == nil {
		f.d.sent.Add(int64(len(b.Changes)))
	}
	return b, err
}

func (d *flakyUpstream) do(t *testing.T, ops ...tiers.Op) {
	t.Helper()
	if _, err := tiers.Do(t.Context(), d.tree, tiers.Txn{Ops: ops}); err != nil {
		t.Fatal(err)
	}
}

// startTier starts a cache of up that persists its state in dir for the given identity.
func startTier(t *testing.T, up Upstream, dir, identity string) (tier *Tier, stop func()) {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	d, err := disk.Open(disk.Config{
		Dir: dir, Who: func() string { return identity }, Members: []string{"m:1"}, Logger: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	tier = Over(up, Options{Disk: d, Logger: log})
	return tier, func() {
		if err := tier.Close(); err != nil {
			t.Error(err)
		}
	}
}

func get(t *testing.T, tier *Tier, path string) (string, time.Duration) {
	t.Helper()
	v, err := tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return err.Error(), 0
	}
	return string(v.Data), v.Staleness
}

// A client that starts while disconnected serves its persisted cache with the correct staleness,
// and fetches only the changes after reconnecting.
func TestOfflineStartServesDiskCacheAndResumes(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/x"), set("/a/x", "1"), create("/b"))
		for i := range 500 {
			up.do(t, create(fmt.Sprintf("/a/%d", i)))
		}
		tier, stop := startTier(t, up, dir, "web")
		get(t, tier, "/a/x") // one read starts caching
		<-time.After(time.Minute)
		stop()
		if n := up.sent.Load(); n != 502 {
			t.Errorf("initial load sent %d znodes, want 502", n)
		}

		up.disconnected.Store(true)
		<-time.After(time.Hour)
		tier, stop = startTier(t, up, dir, "web")
		for range 2 {
			if data, age := get(t, tier, "/a/x"); data != "1" || age < time.Hour ||
				age > time.Hour+time.Second {
				t.Errorf("offline read = %q with staleness %v, want 1 with about 1h", data, age)
			}
		}
		p := tier.Follow(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantChildren}, nil)
		if r, err := p.Wait(t.Context()); err != nil || len(r.View.Children) != 501 ||
			r.View.Staleness < time.Hour {
			t.Errorf("offline read = %d children with staleness %v, %v; want 501 with at least 1h",
				len(r.View.Children), r.View.Staleness, err)
		}
		if data, _ := get(t, tier, "/b"); data != errDisconnected.Error() {
			t.Errorf("offline read of an uncached path = %q, want %q", data, errDisconnected)
		}
		var w events
		if err := tier.AddWatch("/a/x", tiers.ScopePersistent, &w); err != nil {
			t.Errorf("AddWatch() while offline = %v, want nil", err)
		}

		up.sent.Store(0)
		up.do(t, set("/a/x", "2"), create("/a/new"))
		up.disconnected.Store(false)
		if data, age := get(t, tier, "/a/x"); data != "2" || age > time.Second {
			t.Errorf("read after reconnecting = %q with staleness %v, want 2 with at most 1s",
				data, age)
		}
		<-time.After(3 * time.Second)
		if got := w.take(); !slices.Equal(got, []string{"NodeDataChanged /a/x 2"}) ||
			up.sent.Load() != 3 { // /a and two below it; the offline miss has not cached /b
			t.Errorf("events = %q, znodes sent = %d; want one change of /a/x and 3",
				got, up.sent.Load())
		}
		stop()
	})
}

// State persisted for another identity or cluster is not served, even if all versions match.
func TestDiskCacheIsScopedToClusterAndIdentity(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		one, two := newFlakyUpstream(t, "one"), newFlakyUpstream(t, "two")
		for up, data := range map[*flakyUpstream]string{one: "1", two: "2"} {
			up.do(t, create("/a"), create("/a/x"), set("/a/x", data))
		}
		tier, stop := startTier(t, one, dir, "web")
		get(t, tier, "/a/x")
		<-time.After(time.Minute)
		stop()

		one.disconnected.Store(true)
		tier, stop = startTier(t, one, dir, "db")
		if data, _ := get(t, tier, "/a/x"); data != errDisconnected.Error() {
			t.Errorf("offline read as another identity = %q, want %q", data, errDisconnected)
		}
		stop()

		// A different cluster appears later at the same addresses.
		two.disconnected.Store(true)
		tier, stop = startTier(t, two, dir, "web")
		var w events
		if err := tier.AddWatch("/a/x", tiers.ScopePersistent, &w); err != nil {
			t.Error(err)
		}
		if data, _ := get(t, tier, "/a/x"); data != "1" {
			t.Errorf("offline read = %q, want 1", data)
		}
		two.disconnected.Store(false)
		for range 100 {
			if data, _ := get(t, tier, "/a/x"); data != "2" {
				t.Errorf("read from the second cluster = %q, want 2", data)
			}
			<-time.After(50 * time.Millisecond)
		}
		if got := w.take(); !slices.Equal(got,
			[]string{"NodeDataChanged /a/x 2", "NodeChildrenChanged /a/x "}) {
			t.Errorf("events = %q, want a data change and a children change", got)
		}
		stop()
	})
}

// An unchanged cache is not rewritten, and a constantly changing one is saved periodically.
func TestDiskWritesAreSkippedWhenIdleAndThrottledWhenBusy(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/x"))
		tier, stop := startTier(t, up, dir, "web")
		defer stop()
		// Each save creates a new file. Modification times are too coarse to distinguish saves.
		same := func(a, b os.FileInfo) bool {
			return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime())
		}
		check := func() (all []os.FileInfo) {
			files, err := filepath.Glob(filepath.Join(dir, disk.Folder, "*"))
			if err != nil || len(files) < 3 {
				t.Fatalf("cache files = %q, %v; want at least 3", files, err)
			}
			for _, f := range files {
				info, err := os.Stat(f)
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, info)
			}
			return all
		}
		get(t, tier, "/a/x")
		<-time.After(time.Minute)
		last := check()
		for range 50 {
			get(t, tier, "/a/x")
			<-time.After(time.Minute)
		}
		if now := check(); !slices.EqualFunc(now, last, same) {
			t.Errorf("files of an idle cache = %v, want unchanged %v", now, last)
		}
		writes := 0
		for i := range 600 {
			up.do(t, set("/a/x", fmt.Sprint(i)))
			<-time.After(100 * time.Millisecond)
			synctest.Wait()
			if now := check(); !slices.EqualFunc(now, last, same) {
				last, writes = now, writes+1
			}
		}
		if writes < 5 || writes > 12 {
			t.Errorf("saved %d times in a minute, want 5 to 12", writes)
		}
	})
}

// reroutedUpstream has gained a route below /a, so that /a can no longer be cached as a whole.
type reroutedUpstream struct{ *flakyUpstream }

func (reroutedUpstream) Prefixes() []string { return []string{"/a/route", "/"} }

func TestUncacheableStoredSubtreeLeavesItsPartsCacheable(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/x"), set("/a/x", "cached"))
		tier, stop := startTier(t, up, dir, "web")
		get(t, tier, "/a/x")
		<-time.After(time.Second)
		stop()

		tier, stop = startTier(t, reroutedUpstream{up}, dir, "web")
		defer stop()
		get(t, tier, "/a/x")
		<-time.After(time.Second)
		up.disconnected.Store(true)
		if got, _ := get(t, tier, "/a/x"); got != "cached" {
			t.Errorf("read /a/x without a member = %q, want the cached value", got)
		}
	})
}
