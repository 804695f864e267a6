package httpapi

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

func TestOmittedMetadataPassesItsMarkToEarlierRecord(t *testing.T) {
	record := func(path string, last bool) api.WatchRecord {
		return api.WatchRecord{Event: "deleted", Path: path, Last: last}
	}
	var got []api.WatchRecord
	send := withoutMetadata(func(r api.WatchRecord) error {
		got = append(got, r)
		return nil
	})
	for _, r := range []api.WatchRecord{
		record("/a", false), record("/b", false), record(tiers.OwnPath+"/x", true),
		record(tiers.OwnPath, true),
		record("/c", false), record(tiers.OwnPath+"2", true),
	} {
		if err := send(r); err != nil {
			t.Fatal(err)
		}
	}
	want := []api.WatchRecord{
		record("/a", false), record("/b", true), record("/c", false), record(tiers.OwnPath+"2", true),
	}
	if !slices.Equal(got, want) {
		t.Errorf("records = %v, want %v", got, want)
	}
}
