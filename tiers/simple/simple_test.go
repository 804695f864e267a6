package simple_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/simple"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// faultyStore is an in-memory Store with injectable errors.
type faultyStore struct {
	znodes map[string]simple.Znode
	fails  map[string]error // by method and path
}

func newFaultyStore() *faultyStore {
	return &faultyStore{make(map[string]simple.Znode), make(map[string]error)}
}

func (m *faultyStore) Get(path string) (simple.Znode, error) {
	z, ok := m.znodes[path]
	if !ok {
		return z, tiers.ErrNoNode
	}
	return z, m.fails["Get "+path]
}

func (m *faultyStore) Set(path string, z simple.Znode) error {
	if err := m.fails["Set "+path]; err != nil {
		return err
	}
	m.znodes[path] = z
	return nil
}

func (m *faultyStore) Delete(path string) error {
	if err := m.fails["Delete "+path]; err != nil {
		return err
	}
	delete(m.znodes, path)
	return nil
}

func open(t *testing.T, prefix string, m *faultyStore) *simple.Tier {
	t.Helper()
	tier, err := simple.New("memory", prefix, m)
	if err != nil {
		t.Fatal(err)
	}
	return tier
}

func TestSimpleTierConformsToTierContract(t *testing.T) {
	run := func(name, base string, make func(t *testing.T) tiers.Tier) {
		t.Run(name, func(t *testing.T) {
			cluster := func(t *testing.T, _ int) *tiertest.Cluster {
				return &tiertest.Cluster{Members: []tiertest.Member{{Tier: make(t)}}}
			}
			tiertest.Run(t, tiertest.Harness{Bubble: faketime.Test, Base: base, New: cluster})
		})
	}
	run("Standalone", "", func(t *testing.T) tiers.Tier { return open(t, "/", newFaultyStore()) })
	run("Mounted", "/own/files", func(t *testing.T) tiers.Tier {
		root := memtier.New(memtier.Options{})
		t.Cleanup(root.Close)
		own := open(t, "/own/files", newFaultyStore())
		r, err := tiers.NewRouter(root, tiers.Route{Prefix: "/own/files", Tier: own})
		if err != nil {
			t.Fatal(err)
		}
		return r
	})
}

func do(t *testing.T, tier tiers.Tier, op tiers.Op) error {
	t.Helper()
	_, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}})
	return err
}

func try(t *testing.T, tier tiers.Tier, kind tiers.OpKind, path string) error {
	t.Helper()
	return do(t, tier, tiers.Op{
		Kind: kind, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion,
	})
}

func TestNewLoadsExistingStore(t *testing.T) {
	m := newFaultyStore()
	before := open(t, "/own", m)
	if err := try(t, before, tiers.OpCreate, "/own/x"); err != nil {
		t.Fatal(err)
	}
	tier := open(t, "/own", m)
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/own", Want: tiers.WantChildren})
	if err != nil || len(v.Children) != 1 || v.Children[0] != "x" {
		t.Errorf("Read(/own) = %+v, %v; want the child x", v, err)
	}
	if _, err := simple.New("memory", "own/", m); err == nil {
		t.Error("New accepted an invalid prefix")
	}
	broken := errors.New("broken")
	m.fails["Get /own"] = broken
	if _, err := simple.New("memory", "/own", m); !errors.Is(err, broken) {
		t.Errorf("New() with a failing store = %v, want the store's error", err)
	}
}

func TestCreateEnforcesDataSizeAndDepthLimits(t *testing.T) {
	tier := open(t, "/", newFaultyStore())
	big := tiers.Op{Kind: tiers.OpCreate, Path: "/x", ACL: tiers.OpenACL}
	big.Data = make([]byte, simple.MaxData+1)
	if err := do(t, tier, big); !errors.Is(err, tiers.ErrTooLarge) {
		t.Errorf("create with MaxData+1 bytes = %v, want ErrTooLarge", err)
	}
	big.Data = big.Data[1:]
	if err := do(t, tier, big); err != nil {
		t.Errorf("create with MaxData bytes = %v, want nil", err)
	}
	path := ""
	for range tiers.MaxDepth {
		path += "/abc"
		if err := try(t, tier, tiers.OpCreate, path); err != nil {
			t.Fatal(err)
		}
	}
	if err := try(t, tier, tiers.OpCreate, path+"/abc"); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("create below MaxDepth = %v, want ErrBadArguments", err)
	}
}

func TestRetrySucceedsAfterStoreFailure(t *testing.T) {
	m := newFaultyStore()
	tier := open(t, "/", m)
	full := errors.New("full")
	step := func(call string, kind tiers.OpKind, path string) {
		t.Helper()
		m.fails[call] = full
		if err := try(t, tier, kind, path); !errors.Is(err, full) {
			t.Errorf("with %s failing, %v %s = %v, want the store's error", call, kind, path, err)
		}
		delete(m.fails, call)
		if err := try(t, tier, kind, path); err != nil {
			t.Errorf("retry of %v %s after %s failed = %v, want nil", kind, path, call, err)
		}
	}
	step("Set /x", tiers.OpCreate, "/x")
	step("Set /x", tiers.OpSetData, "/x")
	step("Set /", tiers.OpCreate, "/y")
	step("Set /", tiers.OpDelete, "/y")
	step("Delete /x", tiers.OpDelete, "/x")
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/", Want: tiers.WantChildren})
	if err != nil || len(v.Children) != 0 || v.Stat.NumChildren != 0 {
		t.Errorf("Read(/) = %+v, %v; want no children", v, err)
	}
}

func TestWatchIsRestoredOnlyIfItMissedNoChange(t *testing.T) {
	const data, children = tiers.ScopeData, tiers.ScopeChildren
	existing := tiers.View{Zxid: 9, Stat: tiers.Stat{Mzxid: 5, Pzxid: 7}}
	unordered := tiers.View{Stat: existing.Stat}
	for _, x := range []struct {
		view    tiers.View
		scope   tiers.Scope
		since   tiers.Zxid
		deleted bool
		missing bool // at the client's last read
		armed   bool
	}{
		{existing, data, 5, false, false, true}, {existing, data, 4, false, false, false},
		{existing, children, 7, false, false, true}, {existing, children, 6, false, false, false},
		{existing, data, 9, false, true, false}, {unordered, data, 9, false, false, false},
		{tiers.View{Zxid: 9}, data, 9, false, false, false},
		{tiers.View{}, data, 0, true, true, true}, {tiers.View{}, data, 9, true, false, false},
	} {
		w, watcher := simple.NewWatches(), new(idleWatcher)
		var err error
		if x.deleted {
			err = tiers.ErrNoNode
		}
		w.Arm(&tiers.Query{Path: "/x", Watch: &tiers.WatchSpec{
			Watcher: watcher, Scope: x.scope, Rearm: true, Since: x.since, ExpectMissing: x.missing,
		}}, &x.view, err)
		if x.view.Armed != x.armed || w.HasWatch(watcher, "/x", x.scope) != x.armed {
			t.Errorf("%+v: Armed = %v, want %v for both the view and HasWatch",
				x, x.view.Armed, x.armed)
		}
	}
}

type idleWatcher struct{ _ byte }

func (*idleWatcher) Notify(tiers.Event) {}

func TestRecursiveWatchBeyondMaxDepthIsRefused(t *testing.T) {
	tier, deep := open(t, "/", newFaultyStore()), strings.Repeat("/a", tiers.MaxDepth+1)
	w := &tiers.WatchSpec{Watcher: new(struct{ tiers.Watcher }), Scope: tiers.ScopeRecursive}
	if err := tier.AddWatch(deep, w.Scope, w.Watcher); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("AddWatch() = %v, want ErrBadArguments", err)
	}
	_, err := tier.Read(t.Context(), tiers.Query{Path: deep, Want: tiers.WantNothing, Watch: w})
	if !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("Read() = %v, want ErrBadArguments", err)
	}
}
