package mirror

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestNestedCachesDeliverEachEventOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "readonly", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		write := func(op tiers.Op) {
			t.Helper()
			op.ACL, op.Version = tiers.OpenACL, tiers.AnyVersion
			if _, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
		}
		for _, path := range []string{"/a", "/a/b", "/a/b/c", "/a/x"} {
			write(tiers.Op{Kind: tiers.OpCreate, Path: path})
		}
		tier := Over(&fakeUpstream{Tier: tree, tree: tree}, Options{Keep: []string{"/a/b"}})
		defer tier.Close()
		watcher := new(events)
		for _, path := range []string{"/a/b/c", "/a"} {
			if err := tier.AddWatch(path, tiers.ScopeRecursive, watcher); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(tier.mirror.allCopies()); n != 3 {
			t.Fatalf("got %d caches, want both subtrees and the service settings", n)
		}
		<-time.After(time.Second)
		write(tiers.Op{Kind: tiers.OpSetData, Path: "/a/b/c", Data: []byte("1")})
		write(tiers.Op{Kind: tiers.OpSetData, Path: "/a/x", Data: []byte("1")})
		write(tiers.Op{Kind: tiers.OpCreate, Path: "/a/b/d"})
		want := []string{"NodeDataChanged /a/b/c 1", "NodeDataChanged /a/x 1", "NodeCreated /a/b/d "}
		if got := watcher.take(); !slices.Equal(got, want) {
			t.Errorf("events = %q, want %q", got, want)
		}
	})
}

func TestListingShowsOwnWriteToRootOfNestedSubtree(t *testing.T) {
	onCachedRoutes(t, "/a", func(t *testing.T, _ *unevenUpstream, tier *Tier) {
		withParent := create("/a/b/c")
		withParent.AutoCreate.Levels = 1
		for _, step := range []struct {
			op   tiers.Op
			want []string
		}{
			{remove("/a/b"), nil}, {create("/a/b"), []string{"b"}},
			{remove("/a/b"), nil}, {withParent, []string{"b"}},
		} {
			applyOps(t, tier, step.op)
			v, err := tier.Read(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantChildren})
			if err != nil || !slices.Equal(v.Children, step.want) {
				t.Errorf("children of /a after %v %s = %q, %v; want %q",
					step.op.Kind, step.op.Path, v.Children, err, step.want)
			}
			<-time.After(2 * time.Second)
		}
	})
}
