package tree

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unsafe"

	"github.com/strata-coord/strata/tiers"
)

func TestChunkReuseKeepsSnapshotsIntact(t *testing.T) {
	const window = outcomesKept + outcomeChunk
	tree := New()
	origin := Origin{tree.Register("member", [16]byte{1}), 1}
	txns := make([]tiers.Txn, window)
	for i := range txns {
		txns[i].Ops = []tiers.Op{{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion}}
	}
	next := uint64(1)
	replaceWindow := func() {
		tree.ApplyBatch(1, &Batch{Origin: origin, First: next, Txns: txns})
		next += window
	}
	replaceWindow()
	want := snapshotOf(t, tree)
	s, err := tree.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	replaceWindow()
	var got bytes.Buffer
	if _, err := s.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("later transactions changed the snapshot; error %v", err)
	}
	s.Release()
	oldest := tree.writes.outcomes.oldest()
	replaceWindow()
	if tree.writes.outcomes.oldest() != oldest {
		t.Error("the chunks were not reused after the snapshot's release")
	}
	id := origin.write(next - outcomesKept)
	if o := tree.Outcome(id); o.Fate != tiers.FateApplied || o.Zxid != tiers.Zxid(id.Number) {
		t.Errorf("the outcome of %v in a reused chunk is %+v", id, o)
	}
}

// The paths of a decoded batch share memory, which an event must not keep alive.
func TestWatchEventsDoNotRetainDecoderPathBuffer(t *testing.T) {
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
