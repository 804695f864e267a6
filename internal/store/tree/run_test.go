package tree

import (
	"reflect"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

type ignoreEvents struct{}

func (ignoreEvents) Notify(tiers.Event) {}

// ApplyRun applies consecutive transactions as one batch. A notification from within the batch
// would overtake the responses to its earlier transactions.
func TestApplyRunStopsBeforeTxnThatCanNotifyClient(t *testing.T) {
	quiet := tiers.Txn{Ops: []tiers.Op{overwrite("/quiet", "x")}}
	for _, test := range []struct {
		name string
		ops  []tiers.Op
		want int
	}{
		{"unwatched", []tiers.Op{createWithPath("/quiet/a", 0)}, 3},
		{"data watch", []tiers.Op{overwrite("/watched", "x")}, 1},
		{"child watch", []tiers.Op{createWithPath("/parent/a", 0)}, 1},
		{"recursive watch", []tiers.Op{createWithPath("/recursive/a/b", 0)}, 1},
		{"sequential name", []tiers.Op{createWithPath("/quiet/a", tiers.PersistentSequential)}, 1},
		{"multi", []tiers.Op{createWithPath("/quiet/a", 0), createWithPath("/quiet/b", 0)}, 1},
		{"session", []tiers.Op{{Kind: tiers.OpCloseSession}}, 1},
	} {
		d := newDriver(t)
		d.must(0, createWithPath("/quiet", 0), createWithPath("/watched", 0),
			createWithPath("/parent", 0))
		d.Hub().Add("/watched", tiers.ScopeData, ignoreEvents{})
		d.Hub().Add("/parent", tiers.ScopeChildren, ignoreEvents{})
		d.Hub().Add("/recursive", tiers.ScopeRecursive, ignoreEvents{})
		results := d.ApplyRun(1, testOrigin, d.n+1, []tiers.Txn{quiet, {Ops: test.ops}, quiet}, nil)
		if len(results) != test.want {
			t.Errorf("%s: run has length %d, want %d", test.name, len(results), test.want)
		}
	}
}

func TestEntryDecoderKeepsNothingFromEarlierEntries(t *testing.T) {
	op := tiers.Op{Kind: tiers.OpOpenSession, Path: "/a", AsOf: 7}
	full := tiers.Txn{Ops: []tiers.Op{op, op, op}, Note: "note", Checked: 3}
	plain := tiers.Txn{Ops: []tiers.Op{overwrite("/b", "x")}}
	var decoder EntryDecoder
	for _, txns := range [][]tiers.Txn{{full}, {full, full}, {{}, plain, plain}, {plain}, {full}} {
		b := AppendEntry(nil, &Entry{Batches: []Batch{{Txns: txns}, {Txns: txns}}})
		want, _ := DecodeEntry(b)
		got, err := decoder.Decode(b)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		decoder.Release(got)
	}
}
