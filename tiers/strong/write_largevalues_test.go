package strong

import (
	"reflect"
	"testing"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// writeCounter is a membudget.Reclaimer that counts the large values that were written.
type writeCounter struct {
	membudget.Reclaimer
	written int
}

func (c *writeCounter) Written(tiers.Zxid) { c.written++ }

// A refused large write can cost other values their history, so no other write may count as one.
func TestLargeWritesAreRecognizedByTheirShape(t *testing.T) {
	const store = tiers.PiecesPath + "/store"
	super, tr := []tiers.Identity{{Scheme: "super"}}, tree.New()
	locked := create("/locked", "", tiers.Persistent)
	locked.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	if _, err := tr.Apply(1, tree.Origin{Member: 1, Incarnation: 1}, 1, &tiers.Txn{
		Caller: super, Ops: []tiers.Op{
			create(tiers.OwnPath, "", tiers.Persistent), create(tiers.PiecesPath, "", tiers.Persistent),
			create(store, "", tiers.Persistent), create("/value", "", tiers.Persistent), locked,
		},
	}); err != nil {
		t.Fatal(err)
	}
	publish := func(path string) tiers.Op { return set(path, string(new(manifest.Manifest).Encode(path))) }
	chunk, guard := create(store+"/0", "data", tiers.Persistent), set(store, "")
	check := tiers.Op{Kind: tiers.OpCheck, Path: "/value", Version: tiers.AnyVersion}
	step := &membudget.LargeWrite{Zxid: tr.Zxid()}
	for name, c := range map[string]struct {
		caller  []tiers.Identity
		ops     []tiers.Op
		refused *membudget.LargeWrite
		written int // if it succeeds
	}{
		"upload":         {super, []tiers.Op{chunk}, &membudget.LargeWrite{Zxid: tr.Zxid(), Store: store}, 0},
		"publication":    {super, []tiers.Op{guard, publish("/value")}, step, 1},
		"only manifest":  {nil, []tiers.Op{publish("/value")}, step, 0},
		"check of value": {super, []tiers.Op{check, guard}, step, 0},
		"small value":    {nil, []tiers.Op{set("/value", "small")}, nil, 0},
		"deletion":       {super, []tiers.Op{remove(store), set("/value", "")}, nil, 0},
		"no permission":  {nil, []tiers.Op{publish("/locked")}, nil, 0},
	} {
		counter := new(writeCounter)
		m := &memoryMonitor{budget: membudget.NewDerived("m", testLimit), tree: tr}
		m.budget.SetReclaimer(counter)
		txn := &tiers.Txn{Caller: c.caller, Ops: c.ops}
		if got := m.largeWrite(txn); !reflect.DeepEqual(got, c.refused) {
			t.Errorf("%s: largeWrite = %+v, want %+v", name, got, c.refused)
		}
		m.observe(txn, tiers.Completed(tiers.Receipt{}, tiers.ErrBadVersion))
		m.observe(txn, tiers.Completed(tiers.Receipt{}, nil))
		if counter.written != c.written {
			t.Errorf("%s: a failure and a success count as %d values, want %d",
				name, counter.written, c.written)
		}
	}
}
