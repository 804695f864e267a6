package scenarios

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/recipe/chunkgc"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The manual promises these times, so they do not derive from the package's constants.
const gracePasses, deletionPasses = 10, 12

var super = []tiers.Identity{{Scheme: "super"}}

// withoutHistory runs test with only a Collector, on a tree that keeps no previous versions.
func withoutHistory(t *testing.T, test func(f *fixture)) {
	t.Parallel()
	// One test waits out a grace period for each request of a pass.
	faketime.TestWithin(t, 3*time.Hour, func(t *testing.T) {
		f := &fixture{T: t, tree: replica{memtier.New(memtier.Options{})}}
		defer f.tree.Close()
		f.collector = chunkgc.NewCollector(f.tree, noBudget)
		test(f)
	})
}

func (f *fixture) exists(path string) bool {
	f.Helper()
	_, err := f.tree.ReadLocal(tiers.Query{Path: path, Caller: super})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		f.Fatal(err)
	}
	return err == nil
}

// force applies ops as a super user.
func (f *fixture) force(ops ...tiers.Op) {
	f.Helper()
	if _, err := tiers.Do(f.Context(), f.tree, tiers.Txn{Caller: super, Ops: ops}); err != nil {
		f.Fatal(err)
	}
}

// set creates or updates a znode as a super user, and creates its missing ancestors.
func (f *fixture) set(path string, data []byte) {
	f.Helper()
	op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: tiers.AnyVersion}
	if !f.exists(path) {
		if parent := tiers.ParentPath(path); !f.exists(parent) {
			f.set(parent, nil)
		}
		op.Kind, op.ACL = tiers.OpCreate, tiers.OpenACL
	}
	f.force(op)
}

// upload performs the steps of a large write to /a separately. Chunks are identified by numbers.
type upload struct {
	f *fixture
	m manifest.Manifest
}

// beginUpload creates a list of the given chunks, in the only chunk store of /a.
func (f *fixture) beginUpload(id byte, chunks ...byte) *upload {
	u := &upload{f, manifest.Manifest{List: manifest.ID{id}}}
	var list []manifest.Piece
	for _, n := range chunks {
		list = append(list, manifest.Piece{Name: manifest.ID{n}, Size: 1 << 10})
	}
	f.set(u.store(), []byte("/a"))
	f.set(u.store()+"/"+manifest.TurnName, nil)
	f.set(u.list(), manifest.EncodeList(list))
	return u
}

func (u *upload) store() string { return u.m.StorePath() }
func (u *upload) list() string  { return u.m.ListPath() }

func (u *upload) chunk(n byte) string {
	name := manifest.ID{n}
	return u.store() + "/" + hex.EncodeToString(name[:])
}

func (u *upload) send(chunks ...byte) *upload {
	for _, n := range chunks {
		u.f.set(u.chunk(n), make([]byte, 1<<10))
	}
	return u
}

// publish writes the manifest to path, which is /a or one of its staged values.
func (u *upload) publish(path string) {
	data := u.m.Encode("/a")
	u.f.force(large.Needs("/a", data)...)
	u.f.set(path, data)
}

func (f *fixture) wantExisting(want bool, paths ...string) {
	f.Helper()
	for _, path := range paths {
		if got := f.exists(path); got != want {
			f.Errorf("%s exists = %t at %s, want %t", path, got, time.Now().Format(time.TimeOnly), want)
		}
	}
}

func TestGraceRestartsOnlyWithProgressReferenceOrNewLeader(t *testing.T) {
	referenceAt := func(path string) func(*fixture, *upload) {
		return func(f *fixture, u *upload) {
			u.publish(path)
			f.collect(1)
			f.set(path, []byte("small"))
		}
	}
	for name, c := range map[string]struct {
		event    func(f *fixture, u *upload)
		restarts bool
	}{
		"no event":             {func(*fixture, *upload) {}, false},
		"another chunk":        {func(_ *fixture, u *upload) { u.send(2) }, true},
		"the last chunk":       {func(_ *fixture, u *upload) { u.send(2, 3) }, true},
		"chunk of other value": {func(f *fixture, _ *upload) { f.beginUpload(2, 4).send(4) }, false},
		"small value":          {func(f *fixture, _ *upload) { f.set("/a", []byte("small")) }, false},
		"published, replaced":  {referenceAt("/a"), true},
		"staged, withdrawn":    {referenceAt(stage.ValuePath("release", "/a")), true},
		"change of leader":     {func(f *fixture, _ *upload) { f.collector.Forget() }, true},
		"slow upload": {func(f *fixture, u *upload) {
			u.send(2)
			f.collect(gracePasses)
			u.send(3)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withoutHistory(t, func(f *fixture) {
				const before = 8
				u := f.beginUpload(1, 1, 2, 3).send(1)
				f.collect(before)
				c.event(f, u)
				if c.restarts {
					f.collect(gracePasses)
				} else {
					f.collect(gracePasses - before)
				}
				f.wantExisting(true, u.list(), u.chunk(1))
				f.collect(deletionPasses - gracePasses)
				f.wantExisting(false, u.list(), u.chunk(1), u.chunk(2), u.chunk(3))
			})
		})
	}
}

func TestGraceOfDroppedVersionRestarts(t *testing.T) {
	for name, event := range map[string]func(f *fixture){
		"change of leader": func(f *fixture) { f.collector.Forget() },
		"budget raised for one pass": func(f *fixture) {
			f.setCapacity(10 * capacity)
			f.collect(1)
			f.setCapacity(capacity)
		},
		// The request must outlast that pass, although it covers no version there.
		"new leader lacks the budget in its first pass": func(f *fixture) {
			f.collector.Forget()
			f.setCapacity(0)
			f.collect(1)
			f.setCapacity(capacity)
		},
		"request withdrawn and repeated": func(f *fixture) {
			f.force(deleteOp(membudget.DropRequestPath))
			f.collect(1)
			f.refuseLarge()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.put("/a", "/a", "/a", "/a")
				f.refuseLarge()
				f.collect(8)
				event(f)
				f.collect(gracePasses)
				f.wantReadable(0, 1, 2, 3)
				f.collect(deletionPasses - gracePasses)
				f.wantReadable(1, 2, 3)
			})
		})
	}
}

func TestLaterDropHasItsOwnGrace(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.put("/a", "/a", "/a", "/a")
		f.refuseLarge()
		f.collect(5)
		f.put("/a")
		f.refuseLarge()
		f.collect(gracePasses)
		f.wantReadable(1, 2, 3, 4)
		<-time.After(10 * time.Second)
		if got := f.refuseLarge(); !strings.Contains(got, "freed within 2 minutes") {
			f.Errorf("outlook = %q, want the 2 minutes that remain for the later drop", got)
		}
		f.collect(deletionPasses - gracePasses)
		f.wantReadable(2, 3, 4)
	})
}

func TestCountdownRestartsWithNewLeader(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.put("/a", "/a", "/a", "/a")
		f.refuseLarge()
		f.collect(8)
		f.leaderChanged <- struct{}{}
		<-time.After(10 * time.Second)
		if got := f.refuseLarge(); !strings.Contains(got, "freed within 12 minutes") {
			f.Errorf("outlook after a change of leader = %q, want 12 minutes", got)
		}
	})
}

func TestSharedChunkLastsAsLongAsAnyOfItsLists(t *testing.T) {
	withoutHistory(t, func(f *fixture) {
		first := f.beginUpload(1, 1, 2, 3).send(1, 2, 3)
		f.collect(5)
		second, current := f.beginUpload(2, 2, 4), f.beginUpload(3, 3)
		current.publish("/a")
		f.collect(deletionPasses - 5)
		f.wantExisting(false, first.list(), first.chunk(1))
		f.wantExisting(true, second.list(), first.chunk(2), first.chunk(3))
		f.collect(5)
		f.wantExisting(false, second.list(), first.chunk(2))
		f.wantExisting(true, current.list(), first.chunk(3))
		f.do(deleteOp("/a"))
		f.collect(deletionPasses)
		f.wantExisting(false, current.store())
	})
}

func TestCollectorKeepsStoreWithListOfLaterRelease(t *testing.T) {
	withoutHistory(t, func(f *fixture) {
		u := f.beginUpload(1, 1).send(1, 2)
		f.set(f.beginUpload(2).list(), []byte{2})
		f.beginUpload(3) // the unknown list is neither the first nor the last
		f.collect(2 * deletionPasses)
		f.wantExisting(true, u.list(), u.chunk(1), u.chunk(2))
	})
}

// interceptedTree calls a function before each request, which fails if that returns an error.
type interceptedTree struct {
	replica

	before func(path string) error // receives the path of a read, or of a transaction's first op
}

func (x *interceptedTree) ReadLocal(q tiers.Query) (tiers.View, error) {
	if err := x.before(q.Path); err != nil {
		return tiers.View{}, err
	}
	return x.replica.ReadLocal(q)
}

func (x *interceptedTree) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if err := x.before(txn.Ops[0].Path); err != nil {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	return x.replica.Submit(ctx, txn)
}

// A writer publishes an upload during the pass that would delete it, before each of the Collector's
// requests in turn. The write must either fail or keep its chunks.
func TestCollectorSparesValuePublishedDuringPass(t *testing.T) {
	withoutHistory(t, func(f *fixture) {
		for at, published := 0, true; published; at++ {
			var u *upload
			remaining := -1
			published = false
			f.collector = chunkgc.NewCollector(&interceptedTree{f.tree, func(string) error {
				if remaining == 0 && f.exists(u.list()) {
					u.publish("/a")
					published = true
				}
				remaining--
				return nil
			}}, noBudget)
			u = f.beginUpload(1, 1).send(1)
			f.collect(gracePasses)
			remaining = at
			f.collect(1)
			f.wantExisting(published, u.list(), u.chunk(1))
			f.set("/a", nil)
		}
	})
}

// Each read fails in turn, in every pass. That must not look like a missing reference.
func TestCollectorDeletesNothingThatItCannotCheck(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var uploads []*upload // a previous version, the current one and a staged one
		for id, path := range []string{"/a", "/a", stage.ValuePath("release", "/a")} {
			u := f.beginUpload(byte(id), byte(id)).send(byte(id))
			u.publish(path)
			uploads = append(uploads, u)
		}
		var collectors []*chunkgc.Collector
		remaining := 0
		tree := &interceptedTree{f.tree, func(string) error {
			remaining--
			if remaining == -1 {
				return tiers.ErrUnavailable
			}
			return nil
		}}
		for remaining <= 0 { // until a pass has too few reads to fail
			c := chunkgc.NewCollector(tree, noBudget)
			remaining = len(collectors)
			_, err := c.Collect(f.Context())
			if failed := remaining < 0; errors.Is(err, tiers.ErrUnavailable) != failed {
				f.Errorf("Collect with a failure of read %d = %v, want that error", len(collectors), err)
			}
			collectors = append(collectors, c)
		}
		<-time.After(chunkgc.Grace)
		for i, c := range collectors {
			remaining = i
			c.Collect(f.Context())
		}
		for id, u := range uploads {
			f.wantExisting(true, u.list(), u.chunk(byte(id)))
		}
	})
}

func TestCollectorKeepsRequestThatIsRenewedDuringPass(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.set(membudget.DropRequestPath, []byte("1"))
		var paths []string
		f.collector = chunkgc.NewCollector(&interceptedTree{f.tree, func(path string) error {
			if slices.Contains(paths, path) && path == membudget.DropRequestPath { // the deletion
				f.set(path, []byte("2"))
			}
			paths = append(paths, path)
			return nil
		}}, func() int64 { return capacity })
		for range 3 {
			paths = nil
			f.collect(1)
		}
		f.wantExisting(true, membudget.DropRequestPath)
	})
}

func TestMonitorRepeatsFailedRequest(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.put("/a", "/a", "/a", "/a")
		f.tree.SetUnavailable(tiers.ErrUnavailable)
		f.refuseLarge()
		<-time.After(5 * time.Second)
		f.tree.SetUnavailable(nil)
		<-time.After(5 * time.Second)
		f.wantExisting(true, membudget.DropRequestPath)
	})
}

func TestMonitorCountsOnlyCompleteUploadsAsHistory(t *testing.T) {
	withFixture(t, func(f *fixture) {
		u := f.beginUpload(1, 1, 2).send(1)
		f.collect(2)
		if got := f.monitor.HistoryBytes(); got != 0 {
			f.Errorf("HistoryBytes during an upload = %d, want 0", got)
		}
		if got := f.refuseLarge(); !strings.Contains(got, "unfinished uploads") {
			f.Errorf("outlook during an upload = %q, want it to name that upload", got)
		}
		u.send(2)
		f.collect(2)
		if got := f.monitor.HistoryBytes(); got < 2<<10 || got > 4<<10 {
			f.Errorf("HistoryBytes with an unpublished value of 2 KiB = %d, want 2 to 4 KiB", got)
		}
		u.publish("/a")
		f.collect(2)
		if got := f.monitor.HistoryBytes(); got != 0 {
			f.Errorf("HistoryBytes with only a current value = %d, want 0", got)
		}
	})
}

func TestRefusalEstimatesSizeOfWholeUpload(t *testing.T) {
	withFixture(t, func(f *fixture) {
		u := f.beginUpload(1, 1, 2, 3, 4)
		f.set(u.chunk(1), make([]byte, 1<<20))
		f.collect(2)
		got := f.monitor.Refused(membudget.Refusal{Growth: 1, Large: &membudget.LargeWrite{Store: u.store()}})
		if want := "needs about 4.0 MiB, and at most 1.0 MiB"; !strings.Contains(got, want) {
			f.Errorf("outlook after one of four chunks = %q, want it to contain %q", got, want)
		}
	})
}

func TestPathLimitCountsSharedChunksOnce(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.collector.PathLimit = 4 << 10 // four chunks
		var versions []*upload
		for id := range byte(4) {
			u := f.beginUpload(id, 9, id).send(9, id)
			u.publish("/a")
			versions = append(versions, u)
		}
		f.collect(deletionPasses)
		for id, u := range versions {
			f.wantExisting(id > 0, u.list(), u.chunk(byte(id)))
		}
	})
}

// noBudget is the capacity of a cluster without a memory budget.
func noBudget() int64 { return 0 }
