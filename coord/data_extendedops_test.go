package coord

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
)

func TestZxidConditionsRequireFeatureLevel3(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ctx, dir, join := t.Context(), t.TempDir(), []string{"10.0.0.1:7400"}
		old := &membership.Release{Version: "0.3.0", Newest: 2, Identifies: true}
		member := w.mustStartRelease(old, "one", "10.0.0.1", dir, 1)
		ready(t, member)
		if err := member.Close(); err != nil {
			t.Fatal(err)
		}
		member = w.mustStartRelease(nil, "one", "10.0.0.1", dir, 1)
		agent := openNode(t, Config{Role: Agent, Join: join, Network: w.net.Host("10.0.1.1")})
		ready(t, member, agent)
		exercise := func(want error) {
			t.Helper()
			for _, n := range []*Node{member, agent} {
				if _, err := n.Put(ctx, "/a", nil); err != nil {
					t.Fatal(err)
				}
				stat, err := data.Update(ctx, n, "/a", func([]byte, bool) ([]byte, error) {
					return []byte("updated"), nil
				})
				if err != nil {
					t.Fatalf("Update: %v", err)
				}
				if _, err := n.Put(ctx, "/a", nil, data.IfMzxid(stat.Mzxid)); !errors.Is(err, want) {
					t.Errorf("Put with IfMzxid = %v, want %v", err, want)
				}
				_, err = new(data.Txn).Get("/a").Check("/b", data.IfMissing()).Do(ctx, n)
				if !errors.Is(err, want) {
					t.Errorf("transaction with a read = %v, want %v", err, want)
				}
				if _, err := data.GetSubtree(ctx, n, "/a"); err != nil {
					t.Errorf("GetSubtree: %v", err)
				}
			}
		}
		exercise(tiers.ErrContract)
		if _, err := member.Upgrade(ctx); err != nil {
			t.Fatal(err)
		}
		exercise(nil)
	})
}
