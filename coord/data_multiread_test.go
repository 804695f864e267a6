package coord_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// checkPartsShowOneState reads two znodes through reader while writer keeps setting them.
func checkPartsShowOneState(t *testing.T, writer, reader tiers.Tier, first, last string) {
	t.Helper()
	write := func(kind tiers.OpKind, n int) {
		for _, path := range []string{first, last} {
			_, err := tiers.Do(t.Context(), writer, tiers.Txn{Ops: []tiers.Op{{
				Kind: kind, Path: path, Data: []byte(strconv.Itoa(n)), ACL: tiers.OpenACL,
				Version: tiers.AnyVersion,
			}}})
			if err != nil {
				t.Errorf("%v %s: %v", kind, path, err)
			}
		}
	}
	write(tiers.OpCreate, 0)
	if !tiers.ReadsParts(reader) {
		t.Fatal("ReadsParts = false, want true")
	}
	parts := slices.Repeat([]tiers.Part{{Path: first, Want: tiers.WantData}}, 50)
	parts = append(parts, tiers.Part{Path: last, Want: tiers.WantData})
	for n := range 50 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			write(tiers.OpSetData, n+1)
		}()
		views := make([]tiers.View, len(parts))
		<-tiers.FollowParts(t.Context(), reader, tiers.Query{Parts: parts, Fresh: n == 0}, nil,
			func(i int, v tiers.View, err error) {
				if views[i] = v; err != nil {
					t.Errorf("read %s: %v", parts[i].Path, err)
				}
			}).Done()
		<-done
		a, b := views[0], views[len(views)-1]
		x, _ := strconv.Atoi(string(a.Data))
		y, _ := strconv.Atoi(string(b.Data))
		if y > x || a.Seq != b.Seq || a.Seq == 0 && a.Zxid != b.Zxid {
			t.Fatalf("%s = %d at zxid %v, Seq %d; %s = %d at zxid %v, Seq %d; want one state",
				first, x, a.Zxid, a.Seq, last, y, b.Zxid, b.Seq)
		}
	}
}

func TestMultiReadReturnsConsistentSnapshot(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Tag = "test" // adds the meter to the chain
		}))
		member := c.Node(0).Tier()
		_, err := tiers.Do(t.Context(), member, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/config", ACL: tiers.OpenACL},
		}})
		if err != nil {
			t.Fatal(err)
		}
		for name, reader := range map[string]tiers.Tier{"member": member} {
			for i, dirs := range [][2]string{
				{"/", "/"}, {"/config/", "/config/"}, {"/config/", "/"}, {"/services/", "/services/"},
			} {
				base := name + strconv.Itoa(i)
				checkPartsShowOneState(t, member, reader, dirs[0]+base+"a", dirs[1]+base+"b")
			}
		}
	})
}
