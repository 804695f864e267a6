package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/heaptest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// longACL returns a new copy of an open ACL with n further entries, which differ for each variant.
func longACL(n, variant int) []tiers.ACL {
	acl := []tiers.ACL{tiers.OpenACL[0]}
	for i := range n {
		who := tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("user%d:%028d", i, variant)}
		acl = append(acl, tiers.ACL{Perms: tiers.PermRead, Who: who})
	}
	return acl
}

const costOps = 200

// costRig is a cache of the subtree /a, together with its source. The source is only a channel of
// batches, so that all measured memory belongs to the cache.
type costRig struct {
	t       *testing.T
	cache   *Copy
	batches chan *tiers.Batch
	sum     uint64
	zxid    tiers.Zxid
}

func withCostRig(t *testing.T, limit int64, f func(*costRig)) {
	faketime.Test(t, func(t *testing.T) {
		r := &costRig{t: t, batches: make(chan *tiers.Batch)}
		m := New(feedsOf(r), Options{Room: limit})
		defer m.Close()
		r.cache = m.use("/a")
		r.update(tiers.Change{Path: "/a"})
		f(r)
	})
}

func (r *costRig) Feed(tiers.FeedQuery) (tiers.Feed, error) { return r, nil }
func (r *costRig) Close()                                   {}
func (r *costRig) Notify(tiers.Event)                       {}

func (r *costRig) Next(ctx context.Context) (*tiers.Batch, error) {
	select {
	case b := <-r.batches:
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// update sends one update, and waits until the cache has processed it.
func (r *costRig) update(changes ...tiers.Change) {
	r.zxid++
	for i := range changes {
		x := &changes[i]
		x.Stat.Mzxid = r.zxid
		r.cache.mu.RLock()
		if old := r.cache.nodes[x.Path]; old != nil {
			r.sum -= old.sum
		}
		r.cache.mu.RUnlock()
		if !x.Deleted {
			r.sum += x.Sum()
		}
	}
	r.batches <- &tiers.Batch{Changes: changes, Complete: true, Whole: true, Sum: r.sum, Fresh: time.Now()}
	synctest.Wait()
}

// numberedChanges returns n copies of c, in whose paths a number replaces "#".
func numberedChanges(c tiers.Change, n int) []tiers.Change {
	changes := slices.Repeat([]tiers.Change{c}, n)
	for i := range changes {
		changes[i].Path = strings.Replace(c.Path, "#", strconv.Itoa(i), 1)
	}
	return changes
}

// protectedChanges returns n znodes that each have their own copy of an ACL, as in a decoded batch.
func protectedChanges(n, entries, variants int) []tiers.Change {
	changes := numberedChanges(tiers.Change{Path: "/a/#"}, n)
	for i := range changes {
		changes[i].ACL = longACL(entries, i%variants)
	}
	return changes
}

// Every command runs against every enlarged dimension of the state.
func TestCostIgnoresStoredState(t *testing.T) {
	const tolerance = 2 << 20
	type dimension struct {
		data     []byte      // of the parent
		acl      []tiers.ACL // of the parent and the changed children
		siblings int
	}
	parent := func(d dimension) tiers.Change {
		stat := tiers.Stat{NumChildren: int32(costOps + d.siblings)}
		return tiers.Change{Path: "/a", Data: d.data, ACL: d.acl, Stat: stat}
	}
	children := func(d dimension, path string, deleted bool) []tiers.Change {
		return numberedChanges(tiers.Change{Path: path, ACL: d.acl, Deleted: deleted}, costOps)
	}
	oneByOne := func(path string, deleted bool) func(*costRig, dimension) {
		return func(r *costRig, d dimension) {
			for _, child := range children(d, path, deleted) {
				r.update(parent(d), child)
			}
		}
	}
	commands := map[string]func(*costRig, dimension){
		"create":       oneByOne("/a/new#", false),
		"set":          oneByOne("/a/#", false),
		"delete":       oneByOne("/a/#", true),
		"multi create": func(r *costRig, d dimension) { r.update(children(d, "/a/new#", false)...) },
		"multi delete": func(r *costRig, d dimension) { r.update(children(d, "/a/#", true)...) },
		"read": func(r *costRig, _ dimension) {
			for range costOps {
				r.cache.m.Read(&tiers.Query{Path: "/a", Want: tiers.WantData})
				r.cache.m.Read(&tiers.Query{Path: "/a", Want: tiers.WantChildren})
			}
		},
		"relay": func(r *costRig, d dimension) {
			f, err := r.cache.m.Feed(tiers.FeedQuery{Path: "/a"})
			if err != nil {
				r.t.Fatal(err)
			}
			defer f.Close()
			if _, err := f.Next(r.t.Context()); err != nil {
				r.t.Fatal(err)
			}
			oneByOne("/a/#", false)(r, d)
			if _, err := f.Next(r.t.Context()); err != nil {
				r.t.Fatal(err)
			}
		},
	}
	dimensions := map[string]dimension{
		"data":     {data: make([]byte, 256<<10)},
		"ACL":      {acl: longACL(990, 0)},
		"siblings": {siblings: 2000},
	}

	for command, run := range commands {
		cost := func(d dimension) (bytes int64) {
			withCostRig(t, 0, func(r *costRig) {
				r.update(parent(d))
				r.update(children(d, "/a/#", false)...)
				r.update(numberedChanges(tiers.Change{Path: "/a/x#"}, d.siblings)...)
				r.cache.m.AddWatch("/a", tiers.ScopeRecursive, r)
				bytes = heaptest.Allocated(func() { run(r, d) })
			})
			return bytes
		}
		small := cost(dimension{})
		for name, d := range dimensions {
			if got := cost(d); got > small+tolerance {
				t.Errorf("%s with enlarged %s allocates %d KiB, want about %d", command, name, got>>10, small>>10)
			}
		}
	}
}

func TestSizeMatchesLiveHeap(t *testing.T) {
	const znodes, noise = 4000, 128 << 10
	longName := strings.Repeat("x", 20_000)
	for name, fill := range map[string]func(*costRig){
		"small znodes": func(r *costRig) { r.update(protectedChanges(znodes, 0, 1)...) },
		"one long ACL": func(r *costRig) { r.update(protectedChanges(costOps, 100, 1)...) },
		"one long ACL in many updates": func(r *costRig) {
			for _, c := range protectedChanges(costOps, 100, 1) {
				r.update(c)
			}
		},
		"distinct long ACLs":  func(r *costRig) { r.update(protectedChanges(costOps, 120, costOps)...) },
		"distinct short ACLs": func(r *costRig) { r.update(protectedChanges(znodes, 1, znodes)...) },
		"directories": func(r *costRig) {
			for _, path := range []string{"/a/#", "/a/#/b", "/a/#/b/c"} {
				r.update(numberedChanges(tiers.Change{Path: path}, znodes)...)
			}
		},
		"updated long paths": func(r *costRig) {
			for range 2 {
				r.update(numberedChanges(tiers.Change{Path: "/a/#" + longName}, costOps)...)
			}
		},
		"deleted long paths": func(r *costRig) {
			r.update(numberedChanges(tiers.Change{Path: "/a/#/" + longName}, costOps)...)
			r.update(numberedChanges(tiers.Change{Path: "/a/#/b"}, costOps)...)
			r.update(numberedChanges(tiers.Change{Path: "/a/#/" + longName, Deleted: true}, costOps)...)
		},
		"deleted long names among many": func(r *costRig) {
			r.update(protectedChanges(znodes, 0, 1)...)
			r.update(numberedChanges(tiers.Change{Path: "/a/#" + longName}, costOps)...)
			r.update(numberedChanges(tiers.Change{Path: "/a/#" + longName, Deleted: true}, costOps)...)
		},
	} {
		withCostRig(t, 0, func(r *costRig) {
			before := heaptest.Live()
			fill(r)
			live, size := heaptest.Live()-before, r.cache.size()
			r.t.Logf("%s: heap %d KiB, size %d KiB", name, live>>10, size>>10)
			if live > size+size/4+noise || size > 2*live+noise {
				t.Errorf("%s: Size() = %d KiB, want about the live heap of %d", name, size>>10, live>>10)
			}
		})
	}
}

func TestCacheLimitCountsDistinctACLs(t *testing.T) {
	const limit = 1 << 20
	for name, x := range map[string]struct {
		variants, perUpdate      int
		oneZnode, pinned, cached bool
	}{
		"one ACL":          {variants: 1, perUpdate: costOps, cached: true},
		"one large update": {variants: costOps, perUpdate: costOps},
		"gradual growth":   {variants: costOps, perUpdate: 1, cached: true},
		"pinned":           {variants: costOps, perUpdate: costOps, pinned: true, cached: true},
		"replaced ACLs":    {variants: costOps, perUpdate: 1, oneZnode: true, cached: true},
	} {
		withCostRig(t, limit, func(r *costRig) {
			r.cache.pinned.Store(x.pinned)
			cached := func() bool { return r.cache.m.find("/a") != nil }
			for changes := range slices.Chunk(protectedChanges(costOps, 40, x.variants), x.perUpdate) {
				if x.oneZnode {
					changes[0].Path = "/a"
				}
				if cached() {
					r.update(changes...)
				}
			}
			if got := cached(); got != x.cached {
				t.Errorf("%s: cached = %v, want %v", name, got, x.cached)
			}
			distinct := x.variants > 1 && !x.oneZnode
			if size := r.cache.size(); x.cached && (size > limit) != distinct {
				t.Errorf("%s: Size() = %d, want above %d only for distinct ACLs", name, size, limit)
			}
		})
	}
}

func TestGrownSubtreesStayCachedAndExcludeNewOnes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const limit = 100_000
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		m := New(feedsOf(tree), Options{Room: limit})
		defer m.Close()
		paths := []string{"/a", "/b", "/c", "/d"}
		for _, path := range paths {
			m.use(path).Wait(t.Context())
		}

		for _, path := range paths {
			applyOps(t, tree, create(path), set(path, strings.Repeat("x", limit*3/4)))
			<-time.After(time.Second)
		}
		if got := len(m.allCopies()); got != len(paths) {
			t.Errorf("%d subtrees are cached, want all %d, for reads during an outage", got, len(paths))
		}
		if m.use("/e") != nil {
			t.Error("a full cache accepts another subtree")
		}
	})
}

func TestCacheMissesDoNotKeepLongPaths(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const reads, limit = 20, 2 << 20
		tier := Over(newFlakyUpstream(t, "one"), Options{})
		defer tier.Close()
		for _, unit := range []string{"xx", "/x"} {
			before := heaptest.Live()
			for i := range 2 * reads { // the second miss starts caching
				tier.Read(t.Context(), tiers.Query{Path: fmt.Sprint("/", i/2, strings.Repeat(unit, 128<<10))})
			}
			<-time.After(time.Second)
			if kept := heaptest.Live() - before; kept > limit {
				t.Errorf("reads of paths that repeat %q keep %d bytes, want at most %d", unit, kept, limit)
			}
		}
	})
}

func TestCacheLimitCountsACLsFromDisk(t *testing.T) {
	d, err := disk.Open(disk.Config{
		Dir: t.TempDir(), Who: func() string { return "" }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()

	for variants, want := range map[int]int{1: costOps, costOps: 0} {
		saved := &disk.Copy{Path: "/a"}
		for _, c := range protectedChanges(costOps, 40, variants) {
			saved.Znodes = append(saved.Znodes, &c)
		}
		fileSize, err := d.Save(saved)
		if err != nil {
			t.Fatal(err)
		}
		m := New(feedsOf(nil), Options{Disk: d, Room: fileSize})
		c := newCopy(m, "/a")
		c.loadFromDisk()
		m.Close()
		if got := len(c.nodes); got != want {
			t.Errorf("%d distinct ACLs: loaded %d znodes, want %d", variants, got, want)
		}
	}
}

// feedlessUpstream refuses all feeds, as a member does for a custom tier without them.
type feedlessUpstream struct{ *flakyUpstream }

func (feedlessUpstream) Feed(tiers.FeedQuery) (tiers.Feed, error) { return nil, tiers.ErrContract }

func TestSubtreeThatNeverLoadsKeepsNoBarrierPerRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"))
		for path, source := range map[string]Upstream{"/a": feedlessUpstream{up}, "/..": up} {
			tier := Over(source, Options{})
			defer tier.Close()
			for range costOps {
				get(t, tier, path)
			}
			<-time.After(time.Minute)
			for _, c := range tier.mirror.allCopies() {
				c.mu.RLock()
				if n := len(c.barriers); n != 1 {
					t.Errorf("%d reads of %s left %d barriers, want 1", costOps, path, n)
				}
				c.mu.RUnlock()
			}
		}
	})
}

// Hashing each ancestor of a deep path takes quadratic time. The test detects such a lookup with a
// znode that bypasses Copy.maxPath.
func TestMissingPathIsDatedWithoutLookingUpLongAncestors(t *testing.T) {
	withCostRig(t, 0, func(r *costRig) {
		const decoyZxid = 4711
		c := r.cache
		c.mu.Lock()
		defer c.mu.Unlock()
		c.nodes["/a/b/c"] = &node{Stat: tiers.Stat{Pzxid: decoyZxid}}
		if c.lastChange("/a/b/c/d") == decoyZxid {
			r.t.Error("lastChange looked up an ancestor that is longer than every cached path")
		}
	})
}

func TestCacheHitAllocatesNothing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"))
		tier := Over(up, Options{Keep: []string{"/a"}})
		defer tier.Close()
		<-time.After(time.Second) // until the cache is loaded

		ctx, q := t.Context(), tiers.Query{Path: "/a", Want: tiers.WantData, Session: 1}
		if n := testing.AllocsPerRun(100, func() { _, _ = tier.Read(ctx, q) }); n != 0 {
			t.Errorf("Read() allocates %v times, want 0", n)
		}
		forPending := testing.AllocsPerRun(100, func() { tier.Follow(ctx, q, nil) })
		if want := 2.0; forPending > want {
			t.Errorf("Follow() allocates %v times, want at most %v, for its Pending", forPending, want)
		}
		if n := up.reads.Load(); n != 0 {
			t.Errorf("%d reads reached the member, want 0", n)
		}
	})
}
