package eventual

import (
	"errors"
	"fmt"
	"testing"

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
