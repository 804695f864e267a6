package tally

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestEachPathOfMultiReadIsRecordedAsRead(t *testing.T) {
	records, tree := new(sink), memtier.New(memtier.Options{})
	defer tree.Close()
	_, err := New(Config{Sink: records}).Over(tree).Read(t.Context(), tiers.Query{
		Path: "/", Want: tiers.WantParts,
		Parts: []tiers.Part{{Path: "/", Want: tiers.WantChildren}, {Path: "/a", Want: tiers.WantData}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range records.requests {
		got = append(got, r.Op+" "+r.Path+" "+r.Error)
	}
	if want := []string{"getChildren / ", "getData /a NoNode"}; !slices.Equal(got, want) {
		t.Errorf("records = %q, want %q", got, want)
	}
}
