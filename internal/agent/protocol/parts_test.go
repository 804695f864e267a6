package protocol

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

func transferParts(t *testing.T, parts []tiers.PartResult) []tiers.PartResult {
	t.Helper()
	sent := EncodeResponse(&tiers.Receipt{View: tiers.View{Parts: parts}}, nil)
	body, err := wire.Append(nil, &sent)
	if err != nil {
		t.Fatal(err)
	}
	var received Response
	if err := wire.UnmarshalKept(body, &received); err != nil {
		t.Fatal(err)
	}
	r, err := received.Decode()
	if err != nil || len(r.View.Parts) != len(parts) {
		t.Fatalf("decoded %d parts, %v; want %d", len(r.View.Parts), err, len(parts))
	}
	return r.View.Parts
}

func TestPartResultsSurviveEncoding(t *testing.T) {
	want := slices.Repeat([]tiers.PartResult{
		{View: tiers.View{Zxid: 5, Seq: 7, Data: []byte("a"), Stat: tiers.Stat{Version: 2}}},
		{View: tiers.View{Data: []byte{}, Children: []string{"a", "b"}, HasTTL: true}},
		{View: tiers.View{ACL: tiers.OpenACL}},
		{View: tiers.View{Zxid: 5, Seq: 7}, Err: tiers.ErrNoNode},
		{},
	}, 1000)
	if got := transferParts(t, want); !reflect.DeepEqual(got, want) {
		t.Errorf("first parts = %+v, want %+v", got[:4], want[:4])
	}
}

// Parts that share one value can add up to far more than the member's memory.
func TestOversizePartResultsAreNotEncoded(t *testing.T) {
	one := tiers.PartResult{View: tiers.View{Data: make([]byte, 1<<20)}}
	parts := slices.Repeat([]tiers.PartResult{one}, 200)
	if size := ResponseSize(&tiers.Receipt{View: tiers.View{Parts: parts}}); size > MaxFrame {
		t.Fatalf("ResponseSize = %d, want at most MaxFrame", size)
	}
	for _, p := range transferParts(t, parts) {
		if !errors.Is(p.Err, tiers.ErrTooLarge) {
			t.Fatalf("error = %v, want ErrTooLarge", p.Err)
		}
	}
}
