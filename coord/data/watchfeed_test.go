package data_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// replicas is a tier whose feeds can fail over between trees. It counts what the watch fetches.
type replicas struct {
	tiers.Tier // serves reads

	all     [2]*tree
	fetched atomic.Int64 // reads, and znodes in batches
	// The following fields are set before the watch starts.
	dropsPositions bool                            // feeds cannot resume, as after a member's restart
	edit           func(*tiers.Batch) *tiers.Batch // if not nil, replaces each batch

	mu     sync.Mutex
	source *tree
	feed   tiers.Feed
}

func onReplicas(t *testing.T, f func(t *testing.T, r *replicas, watched *tree)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		r := new(replicas)
		for i := range r.all {
			m := memtier.New(memtier.Options{})
			t.Cleanup(m.Close)
			r.all[i] = &tree{memory: m, exposed: m, t: t}
		}
		r.Tier, r.source = r.all[0].memory, r.all[0]
		f(t, r, &tree{exposed: r, t: t})
	})
}

func (r *replicas) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	r.fetched.Add(1)
	return r.Tier.Read(ctx, q)
}

func (r *replicas) Feed(q tiers.FeedQuery) (_ tiers.Feed, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropsPositions {
		q.From = nil
	}
	r.feed, err = r.source.Feed(q)
	return replicaFeed{r.feed, r}, err
}

// failOver ends the open feed, and serves the next one from replica i.
func (r *replicas) failOver(i int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.source = r.all[i]
	if r.feed != nil {
		r.feed.Close()
	}
}

func (r *replicas) put(path, value string) {
	for _, tr := range r.all {
		tr.put(path, value)
	}
}

type replicaFeed struct {
	tiers.Feed
	r *replicas
}

func (f replicaFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if err != nil {
		return nil, err
	}
	f.r.fetched.Add(int64(len(b.Changes)))
	if f.r.edit != nil {
		b = f.r.edit(&tiers.Batch{
			Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes, Complete: b.Complete,
			At: b.At, Sum: b.Sum, Whole: b.Whole, Fresh: b.Fresh, Progress: b.Progress,
		})
	}
	return b, nil
}

func wantIndexEvents(t *testing.T, x *index, want ...string) {
	t.Helper()
	if got := x.takeEvents(); !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func TestWatchOrdersGroupByWrites(t *testing.T) {
	onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
		tr := r.all[0]
		for _, path := range []string{"/a/old/x/y", "/a/dir/child", "/a/flag"} {
			tr.put(path, "")
		}
		var gate sync.WaitGroup
		x := startIndex(t, watched, "/a", indexOptions{onEvent: func(data.Event) { gate.Wait() }})
		x.takeEvents()
		gate.Add(1)
		tr.put("/a/flag", "blocks the consumer")
		<-time.After(feedPause)

		tr.put("/a/z/segment", "1")
		tr.put("/a/flag", "/a/z/segment")
		tr.remove("/a/old/x", data.Recursive())
		for i := range 100 { // more updates than a feed retains
			tr.put("/a/temporary", fmt.Sprint(i))
			<-time.After(feedPause)
		}
		tr.remove("/a/temporary")
		tr.put("/a/dir/child", "2")
		tr.put("/a/b", "3")
		last := putString(t, tr, "/a/dir", "4")
		<-time.After(feedPause)
		gate.Done()

		if mark := x.awaitValue("/a/dir", "4"); mark.Zxid != last.Mzxid {
			t.Errorf("zxid of the mark = %v, want %v", mark.Zxid, last.Mzxid)
		}
		wantIndexEvents(t, x, "present /a/flag", "present /a/z", "present /a/z/segment",
			"present /a/flag", "deleted /a/old/x/y", "deleted /a/old/x", "present /a/dir",
			"present /a/dir/child", "present /a/b")
		if len(x.marks) != 3 {
			t.Errorf("%d groups, want the initial state and two more", len(x.marks))
		}
	})
}

func TestWatchFetchesOnlyChanges(t *testing.T) {
	for name, dropsPositions := range map[string]bool{"position": false, "checksums": true} {
		t.Run(name, func(t *testing.T) {
			onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
				const znodes, maxFetched = 1000, 100
				r.dropsPositions = dropsPositions
				for i := range znodes {
					r.put(fmt.Sprint("/a/", i), "old")
				}
				x := startIndex(t, watched, "/a", indexOptions{})
				x.takeEvents()
				r.fetched.Store(0)
				r.put("/a", "new")
				x.awaitValue("/a", "new")
				r.all[1].remove("/a/7")
				r.all[1].put("/a/8", "new")
				r.failOver(1)
				x.awaitValue("/a/8", "new")
				wantIndexEvents(t, x, "present /a", "deleted /a/7", "present /a/8")
				if n := r.fetched.Load(); n > maxFetched {
					t.Errorf("three changes fetched %d znodes, want at most %d", n, maxFetched)
				}
			})
		})
	}
}

func TestWatchWaitsForLaggingFeed(t *testing.T) {
	onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
		r.dropsPositions = true
		r.put("/a/b", "old")
		r.all[0].put("/a/b", "acknowledged")
		r.failOver(1)
		catchUp := time.AfterFunc(time.Second, func() { r.all[1].put("/a/b", "acknowledged") })
		defer catchUp.Stop()
		x := startIndex(t, watched, "/a", indexOptions{})
		if got := x.values["/a/b"]; got != "acknowledged" {
			t.Errorf("initial value = %q, want the acknowledged write", got)
		}
		r.all[1].put("/a/b", "new")
		x.awaitValue("/a/b", "new")
		x.takeEvents()

		r.failOver(0)
		<-time.After(3 * time.Second)
		wantIndexEvents(t, x)
		if age := x.staleness(); age < 3*time.Second {
			t.Errorf("staleness = %v after three seconds at a replica that lags", age)
		}
		r.all[0].put("/a/b", "new")
		r.all[0].put("/a/c", "new")
		x.awaitValue("/a/c", "new")
		wantIndexEvents(t, x, "present /a/c")
	})
}

func TestWatchRecoversFromFaultyFeed(t *testing.T) {
	onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
		var losses atomic.Int32
		r.edit = func(b *tiers.Batch) *tiers.Batch {
			if len(b.Changes) > 0 && losses.Add(-1) >= 0 {
				b.Changes = nil
			}
			return b
		}
		r.put("/a/b", "1")
		x := startIndex(t, watched, "/a", indexOptions{})
		losses.Store(1)
		r.put("/a/b", "2")
		if mark := x.awaitValue("/a/b", "2"); !mark.Consistent {
			t.Error("one lost change made the watch give up its feed")
		}
		losses.Store(1000)
		r.put("/a/b", "3")
		if mark := x.awaitValue("/a/b", "3"); mark.Consistent {
			t.Errorf("mark = %+v, want one from reads", mark)
		}
	})
}

func TestWatchDerivesZxidIfFeedHasNoPositions(t *testing.T) {
	onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
		r.edit = func(b *tiers.Batch) *tiers.Batch { b.Progress = tiers.Progress{}; return b }
		r.put("/a/b", "1")
		r.all[0].remove("/a/b")
		want := r.all[0].Zxid()
		r.all[0].put("/other", "")
		if got := startIndex(t, watched, "/a", indexOptions{}).marks[0].Zxid; got != want {
			t.Errorf("zxid of the mark = %v, want that of the deletion, %v", got, want)
		}
	})
}

func TestWatchOfEmptyTreeIsConsistent(t *testing.T) {
	onReplicas(t, func(t *testing.T, _ *replicas, watched *tree) {
		if e := startIndex(t, watched, "/a", indexOptions{}).marks[0]; !e.Consistent || e.Zxid != 0 {
			t.Errorf("Complete event = %+v, want a consistent mark at zxid 0", e)
		}
	})
}

func TestWatchMarksGroupsOfReads(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/a/b", "1")
		withoutFeeds := &tree{exposed: struct{ tiers.Tier }{tr.memory}, t: t}
		x := startIndex(t, withoutFeeds, "/a", indexOptions{})
		defer x.stop()
		tr.put("/a/c/d", "2")
		if mark := x.awaitValue("/a/c/d", "2"); mark.Consistent {
			t.Errorf("mark = %+v, want an inconsistent mark", mark)
		}
		<-time.After(time.Minute)
		if age := x.staleness(); age > time.Second {
			t.Errorf("staleness of an idle watch = %v, want at most 1s", age)
		}
		tr.SetUnavailable(tiers.ErrUnavailable)
		<-time.After(time.Minute)
		if age := x.staleness(); age < time.Minute {
			t.Errorf("staleness = %v after an outage of a minute", age)
		}
	})
}

func TestWatchStopsWithinGroup(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/a/b/c", "1")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		events := 0
		for _, err := range data.Watch(ctx, tr, "/a", data.Recursive()) {
			if err != nil {
				t.Errorf("a canceled watch yielded %v", err)
			}
			events++
			cancel()
		}
		if events != 1 {
			t.Errorf("%d events, want only the one that canceled the watch", events)
		}
		for range data.Watch(t.Context(), tr, "/a", data.Recursive()) {
			break // the runtime panics if the watch yields again
		}
	})
}

func TestOnFreshAppliesOnlyToWatch(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		_, err := data.Put(t.Context(), tr, "/a", nil, data.OnFresh(func(time.Time) {}))
		wantOpError(t, err, tiers.ErrBadArguments, "/a")
	})
}

// A watch that returns from reads to a feed must report the deletions that it has missed.
func TestWatchReportsDeletionsWhenFeedTakesOver(t *testing.T) {
	for name, c := range map[string]struct {
		deleted string
		want    []string
	}{
		"hidden znode":  {"/a/secret", []string{"deleted /a/secret"}},
		"whole subtree": {"/a", []string{"deleted /a/secret", "deleted /a"}},
	} {
		t.Run(name, func(t *testing.T) {
			onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
				r.put("/a/secret", "1")
				x := startIndex(t, watched, "/a", indexOptions{})
				x.takeEvents()
				for _, tr := range r.all {
					setReadable(t, tr, "/a/secret", false)
				}
				<-time.After(10 * feedPause) // the watch now reads from the first replica
				r.all[1].remove(c.deleted, data.Recursive())
				r.failOver(1)
				<-time.After(5 * time.Second)
				wantIndexEvents(t, x, c.want...)
			})
		})
	}
}

// After a move to the eventual tier, a feed can report its Seq before the route's contract changes.
func TestWatchMarksNoStateOfEventualTreeAsConsistent(t *testing.T) {
	for name, p := range map[string]tiers.Progress{"member": {Seq: 1}, "agent": {MemberSeq: 1}} {
		t.Run(name, func(t *testing.T) {
			onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
				r.edit = func(b *tiers.Batch) *tiers.Batch { b.Progress = p; return b }
				r.put("/a/b", "1")
				if e := startIndex(t, watched, "/a", indexOptions{}).marks[0]; e.Consistent {
					t.Errorf("Complete event = %+v, want an inconsistent mark", e)
				}
			})
		})
	}
}

// The time of the child's deletion is unknown, because no ancestor has remained to record it.
func TestWatchDeletesRecreatedParentAfterItsEarlierChild(t *testing.T) {
	onReplicas(t, func(t *testing.T, r *replicas, watched *tree) {
		tr := r.all[0]
		tr.put("/a/b/c", "")
		var gate sync.WaitGroup
		x := startIndex(t, watched, "/a", indexOptions{onEvent: func(data.Event) { gate.Wait() }})
		x.takeEvents()
		gate.Add(1)
		for _, write := range []func(){
			func() { tr.put("/a", "blocks the consumer") }, func() { tr.remove("/a", data.Recursive()) },
			func() { tr.put("/a/b", "") }, func() { tr.remove("/a/b") },
		} {
			write()
			<-time.After(feedPause)
		}
		gate.Done()
		<-time.After(feedPause)
		wantIndexEvents(t, x, "present /a", "present /a", "deleted /a/b/c", "deleted /a/b")
	})
}
