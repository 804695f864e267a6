package tree

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// Fetch changes nothing, whatever the entry names.
func TestFetch(t *testing.T) {
	d := drive(t)
	d.Fetch(&Entry{Batches: []Batch{{Txns: []tiers.Txn{{Ops: []tiers.Op{mk("/x", 0)}}}}}})
	ops := make([]tiers.Op, prefetchThreshold)
	for i := range ops {
		ops[i] = mk(fmt.Sprint("/", i), 0)
	}
	d.must(0, ops...)
	before := snapshotOf(t, d.Tree)
	e := &Entry{Batches: []Batch{{}, {Txns: make([]tiers.Txn, 1000)}}}
	for i := range e.Batches[1].Txns[1:] {
		for k := range i % 3 {
			e.Batches[1].Txns[i].Ops = append(e.Batches[1].Txns[i].Ops, mk([]string{"", "/none", "/7"}[(i+k)%3], 0))
		}
	}
	d.Fetch(e)
	if !bytes.Equal(before, snapshotOf(t, d.Tree)) {
		t.Error("it changed the tree")
	}
}
