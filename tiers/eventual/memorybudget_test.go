package eventual

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestFullMemoryBudgetRejectsOnlyWritesThatAddData(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		budget := membudget.New("one", 8<<20) // a budget of 1 MiB
		c := newCluster(t, 1, func(cfg *Config) { cfg.Memory = budget })
		try := func(op tiers.Op, size int) error {
			op.Data, op.Version = make([]byte, size), tiers.AnyVersion
			_, err := tiers.Do(t.Context(), c.members[0].tier, tiers.Txn{Ops: []tiers.Op{op}})
			return err
		}
		const size = 100_000
		for i := range 9 {
			if err := try(create(fmt.Sprint("/services/", i), tiers.Persistent), size); err != nil {
				t.Fatal(err)
			}
		}
		more := create("/services/more", tiers.Persistent)
		set := tiers.Op{Kind: tiers.OpSetData, Path: "/services/0"}
		for i, x := range []struct {
			op   tiers.Op
			size int
			want error
		}{
			{more, size, tiers.ErrNoSpace},
			{set, 2 * size, tiers.ErrNoSpace},
			{set, size, nil},
			{create(set.Path, tiers.Persistent), size, tiers.ErrNodeExists},
			{tiers.Op{Kind: tiers.OpDelete, Path: set.Path}, 0, nil},
			{more, size, nil},
		} {
			if err := try(x.op, x.size); !errors.Is(err, x.want) {
				t.Errorf("step %d = %v, want %v", i, err, x.want)
			}
		}
	})
}

func TestMultiIsChargedForItsGrowth(t *testing.T) {
	const (
		limit = 8 << 20 // a budget of 1 MiB
		path  = costParent + "/a"
		size  = 100_000
		free  = 30_000
	)
	createOp := func(mode tiers.CreateMode, size int) tiers.Op {
		op := create(path, mode)
		op.Data = make([]byte, size)
		return op
	}
	recreate := func(mode tiers.CreateMode, size int, more ...tiers.Op) []tiers.Op {
		return append([]tiers.Op{remove(path), createOp(mode, size)}, more...)
	}
	acl := longACL(free/100, 0)
	withACL := createOp(tiers.Persistent, size)
	withACL.ACL = longACL(990, 0)

	for name, x := range map[string]struct {
		free int64 // the unused part of the budget, which is negative if it is exceeded
		ops  []tiers.Op
		want error
	}{
		"same size":          {-1, recreate(tiers.Persistent, size), nil},
		"smaller":            {-1, recreate(tiers.Persistent, size/2), nil},
		"larger":             {-1, recreate(tiers.Persistent, size+100), tiers.ErrNoSpace},
		"growth that fits":   {free, recreate(tiers.Persistent, size+free/2), nil},
		"excessive growth":   {free, recreate(tiers.Persistent, size+free), tiers.ErrNoSpace},
		"longer ACL":         {free, []tiers.Op{remove(path), withACL}, tiers.ErrNoSpace},
		"new owner":          {-1, recreate(tiers.Ephemeral, size), tiers.ErrNoSpace},
		"new owner, smaller": {-1, recreate(tiers.Ephemeral, size/2), nil},
		"later setData":      {free, recreate(tiers.Persistent, 0, dataOp(path, 2*size)), tiers.ErrNoSpace},
		"ACL for same data":  {-1, []tiers.Op{aclOp(path, acl)}, tiers.ErrNoSpace},
		"ACL for less data":  {-1, []tiers.Op{dataOp(path, 0), aclOp(path, acl)}, nil},
		"ACL and more data":  {free, []tiers.Op{aclOp(path, acl[:100]), dataOp(path, size+free*4/5)}, tiers.ErrNoSpace},
	} {
		budget := membudget.New("m1", limit)
		withCostRig(t, budget, func(r *costRig) {
			r.each(createOp(tiers.Persistent, size))
			others := budget.Cap().Bytes - budget.Used() - x.free
			budget.Track(membudget.Replicated, func() int64 { return others })
			if err := r.try(x.ops...); !errors.Is(err, x.want) {
				r.t.Errorf("%s: multi = %v, want %v", name, err, x.want)
			}
		})
	}
}

func TestDeletedParentsCountTowardMemoryBudget(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		const (
			limit = 8 << 20 // a budget of 1 MiB
			jobs  = 3000
			age   = 10 * time.Minute
		)
		budget := membudget.New("m1", 0)
		c := newCluster(t, 1, disks, func(cfg *Config) {
			cfg.Memory, cfg.TombstoneAge = budget, age
		})
		m := c.members[0]
		try := func(op tiers.Op) error {
			_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{op}})
			return err
		}
		runJob := func(i int) error {
			parent := fmt.Sprint("/services/job-", i)
			if err := try(create(parent, tiers.Persistent)); err != nil {
				return err
			}
			err := try(create(parent+"/a", tiers.Persistent))
			if err == nil {
				m.do(t, 0, remove(parent+"/a"))
			}
			m.do(t, 0, remove(parent))
			return err
		}
		dropTombstones := func() {
			c.until("the tombstones are dropped", func() bool { return m.tier.Stats().Tombstones == 0 })
		}
		m.do(t, 0, create("/services/kept", tiers.Persistent))
		for i := range jobs {
			if err := runJob(i); err != nil {
				t.Fatal(err)
			}
		}

		// A member whose deleted parents exceed its budget starts, and accepts deletes.
		c.stop(m)
		budget = membudget.New("m1", limit)
		c.start(m)
		m.do(t, 0, remove("/services/kept"))
		dropTombstones()
		err := runJob(jobs)
		if !errors.Is(err, tiers.ErrNoSpace) {
			t.Fatalf("create with %d deleted parents = %v, want ErrNoSpace", jobs, err)
		}
		if want := "a deleted parent is retained for 10m"; !strings.Contains(err.Error(), want) {
			t.Errorf("error = %q, want it to contain %q", err, want)
		}
		<-time.After(age + 2*time.Minute)
		if got := budget.Used(); got > 1000 {
			t.Errorf("used budget after the retention = %d bytes, want only the mount's counter", got)
		}

		// New deleted parents leave an eighth of the budget to the other routes.
		for i := 0; runJob(i) == nil; i++ {
			if i == jobs {
				t.Fatalf("%d jobs fit in the budget, want fewer", jobs)
			}
		}
		if err := budget.Admit(budget.Cap().Bytes/9, false); err != nil {
			t.Errorf("write on another route = %v, want nil", err)
		}
	})
}
