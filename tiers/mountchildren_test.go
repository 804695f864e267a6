package tiers_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// locallyReadTier can read without blocking, as the strong tier can.
type locallyReadTier struct{ *memtier.Tier }

func (l locallyReadTier) ReadLocal(q tiers.Query) (tiers.View, error) {
	return l.Read(context.Background(), q)
}

// mountParent has a stored child, a mount point that hides a znode, and one that hides none.
const mountParent = "/parent"

var mountParentChildren = []string{"hiding", "plain", "stored"}

// routeBelowMountParent returns a router with the mount points of mountParent.
func routeBelowMountParent(t *testing.T, root tiers.Tier) *tiers.Router {
	t.Helper()
	mounts := []string{mountParent + "/hiding", mountParent + "/plain"}
	other := memtier.New(memtier.Options{Mounts: mounts})
	t.Cleanup(func() { other.Close() })
	r, err := tiers.NewRouter(root,
		tiers.Route{Prefix: mounts[0], Tier: other}, tiers.Route{Prefix: mounts[1], Tier: other})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func newRootTree(t *testing.T) *memtier.Tier {
	tree := memtier.New(memtier.Options{Histories: 2})
	t.Cleanup(func() { tree.Close() })
	return tree
}

// withMountParent runs test for each kind of tree that can store mountParent.
func withMountParent(t *testing.T, test func(t *testing.T, r *tiers.Router, tree *memtier.Tier)) {
	for name, wrap := range map[string]func(*memtier.Tier) tiers.Tier{
		"local reads": func(m *memtier.Tier) tiers.Tier { return locallyReadTier{m} },
		"plain tier":  func(m *memtier.Tier) tiers.Tier { return m },
		"shared tree": func(m *memtier.Tier) tiers.Tier { return &sharedTreeTier{m} },
	} {
		t.Run(name, func(t *testing.T) {
			tree := newRootTree(t)
			do(t, tree, create(mountParent, ""), create(mountParent+"/stored", ""),
				create(mountParent+"/hiding", ""))
			test(t, routeBelowMountParent(t, wrap(tree)), tree)
		})
	}
}

func wantChildCount(t *testing.T, request string, stat tiers.Stat, err error, want int) {
	t.Helper()
	if err != nil || int(stat.NumChildren) != want {
		t.Errorf("%s: NumChildren = %d, %v, want %d", request, stat.NumChildren, err, want)
	}
}

func TestReadsCountEachMountPointOnce(t *testing.T) {
	withMountParent(t, func(t *testing.T, r *tiers.Router, tree *memtier.Tier) {
		ctx, want := t.Context(), len(mountParentChildren)
		for name, q := range map[string]tiers.Query{
			"stat":        {Want: tiers.WantStat},
			"data":        {Want: tiers.WantData},
			"children":    {Want: tiers.WantChildren},
			"contenders":  {Want: tiers.WantChildren, Contender: "lock-0000000001"},
			"ACL":         {Want: tiers.WantACL},
			"descendants": {Want: tiers.WantDescendants},
			"history":     {Want: tiers.WantHistory},
		} {
			q.Path = mountParent
			v, err := r.Read(ctx, q)
			wantChildCount(t, "Read of the "+name, v.Stat, err, want)
			if name == "children" && !slices.Equal(v.Children, mountParentChildren) {
				t.Errorf("children = %q, want %q", v.Children, mountParentChildren)
			}
			receipt, err := r.Follow(ctx, q, nil).Wait(ctx)
			wantChildCount(t, "Follow of the "+name, receipt.View.Stat, err, want)
		}

		q := tiers.Query{Path: mountParent, Want: tiers.WantParts, Parts: []tiers.Part{
			{Path: mountParent, Want: tiers.WantData}, {Path: mountParent, Want: tiers.WantChildren},
		}}
		read, readErr := r.Read(ctx, q)
		followed, followErr := r.Follow(ctx, q, nil).Wait(ctx)
		if err := errors.Join(readErr, followErr); err != nil {
			t.Fatal(err)
		}
		for i := range q.Parts {
			for _, part := range []tiers.PartResult{read.Parts[i], followed.View.Parts[i]} {
				wantChildCount(t, "part of a multiRead", part.View.Stat, part.Err, want)
			}
		}

		stored, err := tree.Read(ctx, data(mountParent))
		wantChildCount(t, "Read of the stored znode", stored.Stat, err, 2)
	})
}

func TestHistoryOfDeletedMountParentHasNoStat(t *testing.T) {
	tree := newRootTree(t)
	do(t, tree, create(mountParent, "value"))
	do(t, tree, remove(mountParent))
	q := tiers.Query{Path: mountParent, Want: tiers.WantHistory}
	v, err := routeBelowMountParent(t, tree).Read(t.Context(), q)
	if err != nil || v.Stat != (tiers.Stat{}) {
		t.Errorf("Stat = %+v, %v, want none", v.Stat, err)
	}
}

func TestWriteResultsCountEachMountPointOnce(t *testing.T) {
	withMountParent(t, func(t *testing.T, r *tiers.Router, _ *memtier.Tier) {
		ops := []tiers.Op{
			set(mountParent, "new"),
			{Kind: tiers.OpSetACL, Path: mountParent, ACL: tiers.OpenACL, Version: tiers.AnyVersion},
			{Kind: tiers.OpGet, Path: mountParent},
			set(mountParent+"/stored", "new"),
		}
		receipt, err := tiers.Do(t.Context(), r, tiers.Txn{Ops: ops})
		if err != nil {
			t.Fatal(err)
		}
		if receipt.Write == (tiers.WriteID{}) {
			t.Error("the receipt has no write ID")
		}
		for i, want := range []int{3, 3, 3, 0} {
			wantChildCount(t, ops[i].Kind.String()+" "+ops[i].Path, receipt.Results[i].Stat, nil, want)
		}
	})
}

func TestOnlyExistingMountParentCountsMountPoints(t *testing.T) {
	sequential := create(mountParent, "")
	sequential.Mode = tiers.PersistentSequential
	ops := []tiers.Op{{Kind: tiers.OpGet, Path: mountParent}, sequential, create(mountParent, "")}
	receipt, err := tiers.Do(t.Context(), routeBelowMountParent(t, newRootTree(t)), tiers.Txn{Ops: ops})
	if err != nil {
		t.Fatal(err)
	}
	wantChildCount(t, "get of the missing parent", receipt.Results[0].Stat, nil, 0)
	wantChildCount(t, "sequential create of a sibling", receipt.Results[1].Stat, nil, 0)
	wantChildCount(t, "create of the parent", receipt.Results[2].Stat, nil, 2)
}

// The first write goes straight to its tier. The second waits for a read that follows a write to
// another tree.
func TestWritesToMountParentKeepSessionOrder(t *testing.T) {
	r, strong, services := newTestRouter(t)
	ctx := t.Context()
	submit := func(op tiers.Op) *tiers.Pending {
		return r.Submit(ctx, tiers.Txn{Session: 5, Ops: []tiers.Op{op}})
	}
	releaseStrong, releaseServices := strong.Hold(), services.Hold()
	direct := submit(set("/", "direct"))
	between := r.Follow(ctx, data("/"), direct)
	r.Follow(ctx, data("/"), submit(create("/services/x", "")))
	queued := submit(set("/", "queued"))
	releaseServices()
	releaseStrong()

	if got, err := between.Wait(ctx); err != nil || string(got.View.Data) != "direct" {
		t.Errorf("read between the writes = %q, %v, want direct", got.View.Data, err)
	}
	for name, write := range map[string]*tiers.Pending{"direct": direct, "queued": queued} {
		receipt, err := write.Wait(ctx)
		if err != nil {
			t.Fatalf("%s write: %v", name, err)
		}
		wantChildCount(t, name+" write", receipt.Results[0].Stat, nil, 2) // services and zookeeper
	}
}
