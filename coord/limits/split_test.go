package limits_test

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// fill creates dir with n children, and returns a query that lists each child.
func (c *gatedCluster) fill(t *testing.T, dir string, n int) (q tiers.Query) {
	t.Helper()
	ops := []tiers.Op{createOp(dir, tiers.Persistent)}
	for i := range n {
		path := fmt.Sprint(dir, "/", i)
		ops = append(ops, createOp(path, tiers.Persistent))
		q.Parts = append(q.Parts, tiers.Part{Path: path, Want: tiers.WantChildren})
	}
	if _, err := tiers.Do(t.Context(), c.quiet.Tier(), tiers.Txn{Ops: ops}); err != nil {
		t.Fatal(err)
	}
	return q
}

func TestLimitsCountEachOperationOfBatch(t *testing.T) {
	const n = 100
	list := func(t *testing.T, c *gatedCluster, q tiers.Query) (err error) {
		for _, r := range batch.ReadAll(t.Context(), c.noisy.Tier(), q) {
			err = errors.Join(err, r.Err)
		}
		return err
	}
	remove := func(t *testing.T, c *gatedCluster, _ tiers.Query) error {
		return data.Delete(t.Context(), c.noisy, "/d", data.Recursive())
	}
	values := func(t *testing.T, c *gatedCluster, _ tiers.Query) (err error) {
		for _, e := range data.List(t.Context(), c.noisy, "/d", data.WithValues()) {
			err = errors.Join(err, e)
		}
		return err
	}
	pages := func(t *testing.T, c *gatedCluster, _ tiers.Query) (err error) {
		for _, e := range data.List(t.Context(), c.noisy, "/d", data.WithValues(), data.Limit(n)) {
			err = errors.Join(err, e)
		}
		return err
	}
	multi := func(t *testing.T, c *gatedCluster, q tiers.Query) error {
		var txn tiers.Txn
		for _, p := range q.Parts {
			txn.Ops = append(txn.Ops, tiers.Op{Kind: tiers.OpDelete, Path: p.Path})
		}
		_, err := tiers.Do(t.Context(), c.noisy.Tier(), txn)
		return err
	}
	for name, x := range map[string]struct {
		limit  limits.Limit
		run    func(*testing.T, *gatedCluster, tiers.Query) error
		braked bool
	}{
		"reads":             {limits.Limit{Op: "read", Rate: 40}, list, true},
		"getChildren":       {limits.Limit{Op: "getChildren", Rate: 40}, list, true},
		"deletes":           {limits.Limit{Op: "delete", Rate: 40}, remove, true},
		"writes":            {limits.Limit{Op: "write", Rate: 40}, remove, true},
		"another path":      {limits.Limit{Path: "/other", Rate: 1}, remove, false},
		"List":              {limits.Limit{Op: "read", Rate: 40}, values, false},
		"List with Limit":   {limits.Limit{Op: "read", Rate: 1}, pages, false},
		"application multi": {limits.Limit{Op: "write", Rate: 40}, multi, false},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newGatedCluster(t, 1)
				q := c.fill(t, "/d", n)
				x.limit.Tag = "report"
				if err := c.gate.Set([]limits.Limit{x.limit}); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				if err := x.run(t, c, q); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(start); took > 4*time.Second || x.braked != (took > time.Second) {
					t.Errorf("%d operations took %v, want at most 4s, and throttled = %v", n, took, x.braked)
				}
			})
		})
	}
}

func TestSplittableScanIsRefusedIfLimitApplies(t *testing.T) {
	for name, x := range map[string]struct {
		limit limits.Limit
		want  tiers.Want
		err   error
	}{
		"root":         {limits.Limit{Op: "getChildren", Path: "/d"}, tiers.WantNothing, batch.ErrNoScan},
		"descendant":   {limits.Limit{Op: "getChildren", Path: "/d/1"}, tiers.WantNothing, batch.ErrNoScan},
		"ACLs":         {limits.Limit{Op: "getACL"}, tiers.WantACL, batch.ErrNoScan},
		"another op":   {limits.Limit{Op: "getACL"}, tiers.WantNothing, nil},
		"another path": {limits.Limit{Path: "/other"}, tiers.WantNothing, nil},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newGatedCluster(t, 1)
				c.fill(t, "/d", 3)
				x.limit.Tag, x.limit.Rate = "report", 40
				if err := c.gate.Set([]limits.Limit{x.limit}); err != nil {
					t.Fatal(err)
				}
				q := tiers.Query{Path: "/d", Splittable: true, Scan: &tiers.Scan{Want: x.want, Deep: true}}
				for _, err := range batch.Scan(t.Context(), c.noisy.Tier(), q) {
					if !errors.Is(err, x.err) {
						t.Errorf("Scan = %v, want %v", err, x.err)
					}
				}
			})
		})
	}
}

func TestLimitsCountListOnce(t *testing.T) {
	const lists = 6
	for name, opts := range map[string][]data.Option{
		"all":           {data.WithValues()},
		"several pages": {data.WithValues(), data.Limit(tiers.MaxPageEntries + 1)},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newGatedCluster(t, 1)
				c.fill(t, "/d", tiers.MaxPageEntries+1)
				if err := c.gate.Set([]limits.Limit{{Tag: "report", Op: "read", Rate: 1}}); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				for range lists {
					for _, err := range data.List(t.Context(), c.noisy, "/d", opts...) {
						if err != nil {
							t.Fatal(err)
						}
					}
				}
				if took := time.Since(start); took < lists/2*time.Second || took > (lists+1)*time.Second {
					t.Errorf("%d listings took %v at one read per second, want a second each", lists, took)
				}
			})
		})
	}
}

func TestConcurrentRecursiveDeletesFitWriteQueue(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newGatedCluster(t, 1)
		dirs := []string{"/a", "/b"}
		for _, dir := range dirs {
			c.fill(t, dir, 600)
			commit(t, c.quiet.Tier(), 0, createOp(dir+"/0/child", tiers.Persistent))
		}
		if err := c.gate.Set([]limits.Limit{{Tag: "report", Op: "write", Rate: 200}}); err != nil {
			t.Fatal(err)
		}
		var work sync.WaitGroup
		for _, dir := range dirs {
			work.Go(func() {
				if err := data.Delete(t.Context(), c.noisy, dir, data.Recursive()); err != nil {
					t.Errorf("Delete(%s) = %v, want success", dir, err)
				}
			})
		}
		work.Wait()
	})
}

func TestBatchIsRefusedBeforeAndAfterLimitIsExhausted(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		gate := new(gate.Gate)
		if err := gate.Set([]limits.Limit{{Path: "/a", Op: "read", Rate: 5}}); err != nil {
			t.Fatal(err)
		}
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		limited := throttle.Over(tree, gate, netip.MustParseAddr("10.0.0.1"), "")
		q := tiers.Query{Path: "/a", Want: tiers.WantParts, Waits: true, Splittable: true,
			Parts: []tiers.Part{{Path: "/a", Want: tiers.WantData}}}
		for i := range 100 {
			if _, err := limited.Read(t.Context(), q); !errors.Is(err, tiers.ErrBadArguments) {
				t.Fatalf("batch %d = %v, want ErrBadArguments", i, err)
			}
		}
	})
}
