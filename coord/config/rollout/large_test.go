package rollout_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// smallTxnTier rejects transactions above 1 MiB.
type smallTxnTier struct{ tiers.Tier }

func (n smallTxnTier) Tree() tree { return tree{n} }

type tree struct{ tier tiers.Tier }

func (t tree) Tier() tiers.Tier { return t.tier }

func (n smallTxnTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	size := 0
	for i := range txn.Ops {
		size += len(txn.Ops[i].Data)
	}
	if size > 1<<20 {
		return tiers.Completed(tiers.Receipt{}, &tiers.TooLargeError{Size: size, Limit: 1 << 20})
	}
	return n.Tier.Submit(ctx, txn)
}

// A value that exceeds the transaction limit can be staged, withdrawn and promoted.
func TestLargeValueIsStagedAndWithdrawn(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		const path = "/config/big"
		document := func(n int) []byte {
			more := strings.Repeat("0123456789", 120_000)
			return []byte(fmt.Sprintf(`{"max":%d,"more":%q}`, n, more))
		}
		all := smallTxnTier{f.tier}.Tree()
		if _, err := config.Put(f.Context(), all, path, document(1), ""); err != nil {
			f.Fatal(err)
		}
		var values []*config.Value[limits]
		for _, host := range []string{"web-0", "web-1"} {
			v, err := config.Bind[limits](f.Context(), config.On(f, config.Host{Name: host}), path,
				config.JSON)
			if err != nil {
				f.Fatal(err)
			}
			defer v.Close()
			values = append(values, v)
		}
		has := func(when string, a, b int) {
			f.Helper()
			<-time.After(3 * time.Second)
			if x, y := values[0].Load().Max, values[1].Load().Max; x != a || y != b {
				f.Errorf("%s: the hosts have %d and %d, want %d and %d; %v", when, x, y, a, b,
					values[0].Err())
			}
		}
		begin := func(name string, n int) {
			f.Helper()
			r := release.Release{Name: name, Changes: []release.Change{
				{Path: path, Value: document(n)}, {Path: "/config/a", Value: []byte("max: 2")}}}
			how := rollout.How{For: 20 * time.Second,
				Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}}
			if _, err := rollout.Begin(f.Context(), all, r, how); err != nil {
				f.Fatal(err)
			}
			f.until(name, at(0))
		}
		begin("bad", 2)
		has("in the first stage", 2, 1)
		if _, err := rollout.Withdraw(f.Context(), f, "bad", "", ""); err != nil {
			f.Error(err)
		}
		has("after the withdrawal", 1, 1)
		begin("sale", 3)
		f.wantState(f.until("sale", ended), rollout.Released, "")
		has("after the promotion", 3, 3)
		v, err := f.tier.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if size, is := large.Size(path, v.Data); !is || size != int64(len(document(3))) {
			f.Errorf("large.Size = %d, %v (read error: %v), want the size of the promoted value",
				size, is, err)
		}
	})
}
