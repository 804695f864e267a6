package httpapi

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/admin/watchjson"
	"github.com/strata-coord/strata/tiers"
)

func TestOmittedMetadataPassesItsMarkToEarlierRecord(t *testing.T) {
	record := func(path string, last bool) watchjson.Record {
		return watchjson.Record{Event: "deleted", Path: path, Last: last}
	}
	var got []watchjson.Record
	send := withoutMetadata(func(r watchjson.Record) error {
		got = append(got, r)
		return nil
	})
	for _, r := range []watchjson.Record{
		record("/a", false), record("/b", false), record(tiers.OwnPath+"/x", true),
		record(tiers.OwnPath, true),
		record("/c", false), record(tiers.OwnPath+"2", true),
	} {
		if err := send(r); err != nil {
			t.Fatal(err)
		}
	}
	want := []watchjson.Record{
		record("/a", false), record("/b", true), record("/c", false), record(tiers.OwnPath+"2", true),
	}
	if !slices.Equal(got, want) {
		t.Errorf("records = %v, want %v", got, want)
	}
}
