package tree

import (
	"bytes"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func implicitOp(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL, Version: tiers.Implicit}
}

func emptyImplicitPaths(t *Tree) (paths []string) {
	for _, r := range t.dueBy(byMtime(0)) {
		if t.znode(r.Path).implicit {
			paths = append(paths, r.Path)
		}
	}
	slices.Sort(paths)
	return paths
}

// An implicit parent is created automatically, and deleted once it is empty. Each change happens
// after the leader has proposed that deletion.
func TestReapKeepsImplicitParentThatClientHasModified(t *testing.T) {
	setData := tiers.Op{Kind: tiers.OpSetData, Path: "/p", Version: tiers.AnyVersion}
	setACL := tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: tiers.OpenACL}
	remove := func(path string) tiers.Op {
		return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
	}
	for name, c := range map[string]struct {
		ops         []tiers.Op
		fails, kept bool
	}{
		"data": {ops: []tiers.Op{setData}, kept: true},
		"ACL":  {ops: []tiers.Op{setACL}, kept: true},
		"deleted ordinary child": {ops: []tiers.Op{createWithPath("/p/c", 0), remove("/p/c")},
			kept: true},
		"implicit child":         {ops: []tiers.Op{implicitOp("/p/c")}, kept: true},
		"recreated":              {ops: []tiers.Op{remove("/p"), createWithPath("/p", 0)}, kept: true},
		"deleted implicit child": {ops: []tiers.Op{implicitOp("/p/c"), remove("/p/c")}},
		"rolled back":            {ops: []tiers.Op{setData, remove("/missing")}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t)
			d.Raise(Level3)
			d.must(0, implicitOp("/p"))
			proposed := d.dueBy(byMtime(0))
			if _, err := d.do(0, c.ops...); (err != nil) != c.fails {
				t.Fatalf("transaction error = %v, want failure = %v", err, c.fails)
			}
			if listed := slices.Contains(emptyImplicitPaths(d.Tree), "/p"); listed == c.kept {
				t.Errorf("/p is listed for deletion = %v, want %v", listed, !c.kept)
			}
			d.Reap(d.at, 0, proposed)
			if got := d.has("/p"); got != c.kept {
				t.Errorf("/p exists = %v, want %v", got, c.kept)
			}
		})
	}
}

func TestImplicitParentsAreReplicatedOnlyFromFeatureLevel3(t *testing.T) {
	for level, want := range map[Level][]string{Level2: nil, Level3: {"/p"}} {
		implicit, ordinary := newDriver(t), newDriver(t)
		implicit.Raise(level)
		ordinary.Raise(level)
		for _, path := range []string{"/p", "/zookeeper/p"} {
			op := implicitOp(path)
			implicit.must(0, op)
			op.Version = 0
			ordinary.must(0, op)
		}
		snapshot := snapshotOf(t, implicit.Tree)
		if same := bytes.Equal(snapshot, snapshotOf(t, ordinary.Tree)); same != (level < Level3) {
			t.Errorf("level %d: equal snapshots = %v, want %v", level, same, !same)
		}
		loaded := New()
		if err := loaded.Restore(bytes.NewReader(snapshot)); err != nil {
			t.Fatal(err)
		}
		if got := emptyImplicitPaths(loaded); !slices.Equal(got, want) {
			t.Errorf("level %d: implicit parents in a snapshot = %v, want %v", level, got, want)
		}
	}
}

func TestRestoreBelowFeatureLevel3DropsImplicitParents(t *testing.T) {
	for level, want := range map[Level][]string{Level2: nil, Level3: {"/p", "/q"}} {
		backup, running := newDriver(t), newDriver(t)
		backup.Raise(Level3)
		backup.must(0, implicitOp("/p"), implicitOp("/q"))
		running.Raise(level)
		backup.changes.supersede(&running.content, backup.at, [16]byte{1})
		loaded := New()
		if err := loaded.Restore(bytes.NewReader(snapshotOf(t, backup.Tree))); err != nil {
			t.Fatalf("level %d: load a snapshot of the restored tree: %v", level, err)
		}
		if got := emptyImplicitPaths(loaded); !slices.Equal(got, want) {
			t.Errorf("level %d: implicit parents after a restore = %v, want %v", level, got, want)
		}
	}
}
