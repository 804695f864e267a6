package tree

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unsafe"

	"github.com/strata-coord/strata/tiers"
)

func TestChunkReuseKeepsViewsIntact(t *testing.T) {
	const window = outcomesKept + outcomeChunk
	var w outcomes
	var last uint64
	add := func(n int) {
		for range n {
			last++
			w.add(outcome{number: last})
		}
	}
	check := func(name string, v *outcomes, newest uint64) {
		t.Helper()
		v.each(func(o *outcome) bool {
			if o.number != newest {
				t.Fatalf("%s has outcome %d in place of %d", name, o.number, newest)
			}
			newest--
			return true
		})
		if newest != v.base {
			t.Errorf("%s ends after outcome %d, want %d", name, newest, v.base)
		}
	}
	for _, before := range []int{10, window, 3*outcomeChunk + 1} {
		add(before)
		view, newest := w.view(), last
		add(2 * window)
		check("the view", &view, newest)
		check("the window", &w, last)
	}
	if n := testing.AllocsPerRun(1, func() { add(window) }); n != 0 {
		t.Errorf("a full window without views allocates %v times, want 0", n)
	}
}

func TestSharedPathsAreDecodedButNotRetained(t *testing.T) {
	want := &Batch{Origin: Origin{1, 1}, First: 1}
	for i := range 200 {
		path := fmt.Sprintf("/%s%d", strings.Repeat("x", i), i)
		want.Txns = append(want.Txns,
			tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL}}},
			tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path, Data: []byte("v")}}})
	}
	got, err := DecodeBatch(AppendBatch(nil, want))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("the decoded batch differs from the encoded one; error %v", err)
	}
	tree, changed := New(), new(changedPaths)
	tree.Hub().Add("/", tiers.ScopeRecursive, changed)
	tree.ApplyBatch(1, got)
	if len(*changed) != len(got.Txns)/2 {
		t.Fatalf("%d znodes changed, want %d", len(*changed), len(got.Txns)/2)
	}
	for i, path := range *changed {
		if shared := got.Txns[2*i+1].Ops[0].Path; path != shared ||
			unsafe.StringData(path) == unsafe.StringData(shared) {
			t.Fatalf("the event for %s has path %s, or retains shared memory", shared, path)
		}
	}
}

type changedPaths []string

func (c *changedPaths) Notify(ev tiers.Event) {
	if ev.Type == tiers.NodeDataChanged {
		*c = append(*c, ev.Path)
	}
}
