package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/recipe/chunkgc"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	valueSize = 6 << 10 // one chunk, which takes about 7 KiB together with its list
	// capacity is a budget of which a quarter holds two values.
	capacity = 4 * 17 << 10
)

// replica is an in-memory tree that supports large values.
type replica struct{ *memtier.Tier }

func (r replica) Contract(path string) tiers.Contract {
	c := r.Tier.Contract(path)
	c.Linearizable = c.Linearizable && !tiers.AtOrBelow(path, tiers.OwnPath)
	return c
}

func (r replica) ReadLocal(q tiers.Query) (tiers.View, error) {
	return r.Read(context.Background(), q)
}

// fixture connects a Monitor and a Collector to one tree. The test plays the part of the strong
// tier, which reports writes and refusals.
type fixture struct {
	*testing.T
	tree      replica
	budget    *membudget.Budget
	monitor   *chunkgc.Monitor
	collector *chunkgc.Collector
	written   []written
	zxid      tiers.Zxid // of the last write

	leaderChanged chan struct{} // each send reports a new leader to the Monitor
}

type written struct {
	path            string
	manifest, value []byte
}

func withFixture(t *testing.T, test func(f *fixture)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		f := &fixture{
			T: t, tree: replica{memtier.New(memtier.Options{Histories: 100})},
			budget: membudget.New("m", 0), leaderChanged: make(chan struct{}),
		}
		defer f.tree.Close()
		f.setCapacity(capacity)
		f.collector = chunkgc.NewCollector(f.tree, func() int64 { return f.budget.Cluster().Bytes })
		f.monitor = chunkgc.NewMonitor(chunkgc.MonitorConfig{
			Tree: f.tree, Budget: f.budget, Logger: slog.New(slog.DiscardHandler),
			LeaderChanged: func() <-chan struct{} { return f.leaderChanged },
		})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { f.monitor.Run(ctx) })
		defer running.Wait()
		defer stop()
		test(f)
	})
}

func randomBytes(seed, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(b)
	return b
}

func (f *fixture) setCapacity(bytes int64) {
	f.budget.SetCluster(membudget.Cap{Member: "m", Bytes: bytes})
}

func (f *fixture) do(ops ...tiers.Op) {
	f.Helper()
	r, err := tiers.Do(f.Context(), f.tree, tiers.Txn{Ops: ops})
	if err != nil {
		f.Fatal(err)
	}
	f.zxid = r.Zxid
}

// put writes a new value to each path in turn.
func (f *fixture) put(paths ...string) {
	f.Helper()
	for _, path := range paths {
		value := randomBytes(len(f.written), valueSize)
		stat, err := large.Put(f.Context(), f.tree, large.Write{Path: path, Value: value, Version: -1})
		if err != nil {
			f.Fatal(err)
		}
		v, err := f.tree.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData})
		if err != nil {
			f.Fatal(err)
		}
		f.written, f.zxid = append(f.written, written{path, v.Data, value}), stat.Mzxid
	}
}

func (f *fixture) refuseLarge() string {
	return f.monitor.Refused(membudget.Refusal{Growth: 1, Large: &membudget.LargeWrite{Zxid: f.zxid}})
}

func (f *fixture) collect(passes int) {
	f.Helper()
	for range passes {
		<-time.After(chunkgc.Interval)
		if _, err := f.collector.Collect(f.Context()); err != nil {
			f.Fatal(err)
		}
	}
}

// wantReadable checks which values can be read, by the order in which they were written.
func (f *fixture) wantReadable(want ...int) {
	f.Helper()
	var got []int
	for i, w := range f.written {
		value, err := large.Read(f.Context(), f.tree, w.path, w.manifest, nil)
		if err == nil && bytes.Equal(value, w.value) {
			got = append(got, i)
		} else if !errors.Is(err, large.ErrGone) {
			f.Errorf("Read of value %d = %v, want the value or ErrGone", i, err)
		}
	}
	if !slices.Equal(got, want) {
		f.Errorf("readable values = %v, want %v", got, want)
	}
}

func deleteOp(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func TestDropKeepsNewestVersionsOfAllPathsAndTheirGrace(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.put("/idle", "/z", "/z", "/a", "/a", "/z", "/deleted", "/a")
		f.do(deleteOp("/deleted"))
		f.refuseLarge()
		f.collect(10)
		f.wantReadable(0, 1, 2, 3, 4, 5, 6, 7)
		f.collect(2)
		f.wantReadable(0, 4, 5, 6, 7)
		f.collect(2)
		_, err := f.tree.ReadLocal(tiers.Query{Path: membudget.DropRequestPath})
		if !errors.Is(err, tiers.ErrNoNode) {
			f.Errorf("read of the fulfilled request = %v, want ErrNoNode", err)
		}
		if got := f.monitor.HistoryBytes(); got < 2*valueSize || got > capacity/4 {
			f.Errorf("HistoryBytes = %d, want two values within %d bytes", got, capacity/4)
		}
	})
}

func TestOnlyLargeWritesUnderPressureDropVersions(t *testing.T) {
	all, trimmed := []int{0, 1, 2, 3, 4}, []int{2, 3, 4}
	use := func(f *fixture, bytes int64) {
		f.budget.Track(membudget.Replicated, func() int64 { return bytes })
	}
	for name, c := range map[string]struct {
		event func(f *fixture)
		want  []int
	}{
		"no write":            {func(f *fixture) { use(f, capacity) }, all},
		"refused small write": {func(f *fixture) { f.monitor.Refused(membudget.Refusal{Growth: 1}) }, all},
		"refused large write": {func(f *fixture) { f.refuseLarge() }, trimmed},
		"half is free":        {func(f *fixture) { use(f, capacity/2); f.monitor.Written(f.zxid) }, all},
		"less is free":        {func(f *fixture) { use(f, capacity/2+1); f.monitor.Written(f.zxid) }, trimmed},
		"no budget": {func(f *fixture) {
			f.setCapacity(0)
			use(f, capacity)
			f.monitor.Written(f.zxid)
		}, all},
		"budget raised within the grace period": {func(f *fixture) {
			f.refuseLarge()
			f.collect(5)
			f.setCapacity(10 * capacity)
		}, all},
		"budget lowered after a drop": {func(f *fixture) {
			f.refuseLarge()
			f.collect(15)
			f.setCapacity(capacity / 10)
		}, trimmed},
		"deletion during a drop": {func(f *fixture) {
			f.refuseLarge()
			f.do(deleteOp("/a"))
		}, trimmed},
		"rollback to a dropped version": {func(f *fixture) {
			f.refuseLarge()
			f.collect(5)
			old := f.written[0].manifest
			f.do(append(large.Needs("/a", old),
				tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: old, Version: -1})...)
		}, []int{0, 2, 3, 4}},
		"staged version": {func(f *fixture) {
			path := stage.ValuePath("release", "/a")
			txn := tiers.Txn{Caller: []tiers.Identity{{Scheme: "super"}}, Ops: []tiers.Op{
				steps.Create(stage.ValuesPath, nil, tiers.Persistent),
				steps.Create(tiers.ParentPath(path), nil, tiers.Persistent),
				steps.Create(path, f.written[0].manifest, tiers.Persistent),
			}}
			if _, err := tiers.Do(f.Context(), f.tree, txn); err != nil {
				f.Fatal(err)
			}
			f.refuseLarge()
		}, []int{0, 2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.put("/a", "/a", "/a", "/a", "/a")
				c.event(f)
				f.collect(15)
				f.wantReadable(c.want...)
			})
		})
	}
}

func TestChunksOfTheCurrentValueAreNotHistory(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const size = 512 << 10
		for i := range 3 {
			value := fmt.Append(randomBytes(1, size), i)
			if _, err := large.Put(f.Context(), f.tree, large.Write{Path: "/a", Value: value, Version: -1}); err != nil {
				f.Fatal(err)
			}
		}
		f.collect(2)
		if got := f.monitor.HistoryBytes(); got == 0 || got > size*2/3 {
			f.Errorf("HistoryBytes = %d, want only the last chunks of two values of %d bytes", got, size)
		}
	})
}

func TestRefusalCountsDownToTheDeletion(t *testing.T) {
	withFixture(t, func(f *fixture) {
		wantOutlook := func(got, want string) {
			f.Helper()
			if !strings.Contains(got, want) {
				f.Errorf("outlook = %q, want it to contain %q", got, want)
			}
		}
		small := func(growth int64) string { return f.monitor.Refused(membudget.Refusal{Growth: growth}) }
		f.put("/a", "/a", "/a", "/a", "/a")
		f.collect(2)
		wantOutlook(small(1), "only writing a large value drops")
		wantOutlook(f.refuseLarge(), "freed within 12 minutes")
		f.collect(5)
		<-time.After(10 * time.Second)
		wantOutlook(small(1), "freed within 7 minutes")
		wantOutlook(small(capacity), "waiting will not help")
		f.collect(9)
		wantOutlook(f.refuseLarge(), "within its share")
	})
}

// unavailableTree fails all transactions while down is set.
type unavailableTree struct {
	replica

	down bool
}

func (u *unavailableTree) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if u.down {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return u.replica.Submit(ctx, txn)
}

func TestFailedDeletionDoesNotRestartGrace(t *testing.T) {
	withFixture(t, func(f *fixture) {
		tree := &unavailableTree{replica: f.tree}
		f.collector = chunkgc.NewCollector(tree, func() int64 { return capacity })
		f.put("/a", "/a", "/a", "/a")
		f.refuseLarge()
		f.collect(10)
		tree.down = true
		<-time.After(chunkgc.Interval)
		if _, err := f.collector.Collect(f.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			f.Fatalf("Collect = %v, want ErrUnavailable", err)
		}
		tree.down = false
		f.collect(1)
		f.wantReadable(1, 2, 3)
	})
}
