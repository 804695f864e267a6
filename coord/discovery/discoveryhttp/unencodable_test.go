package discoveryhttp_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

// impossibleTimes returns times that Go parses, but cannot always encode or advance.
func impossibleTimes() map[string]string {
	return map[string]string{
		"year 10000 in UTC":  "9999-12-31T23:00:00-02:00",
		"year -1 in UTC":     "0000-01-01T00:00:00+02:00",
		"last millisecond":   "9999-12-31T23:59:59.999Z",
		"offset of 24 hours": "2000-01-02T00:00:00+24:00",
	}
}

// store writes a znode directly, as a ZooKeeper client would.
func (f *frontend) store(kind tiers.OpKind, path string, data []byte) {
	f.t.Helper()
	op := tiers.Op{Kind: kind, Path: path, Data: data, Version: tiers.AnyVersion, ACL: tiers.OpenACL}
	if _, err := tiers.Do(f.t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		f.t.Fatal(err)
	}
}

func TestInstanceWithImpossibleValueIsListedAndDrained(t *testing.T) {
	const curator = `{"address":"b","port":1,"registrationTimeUTC":`
	cases := map[string]string{
		"microseconds":    curator + `1700000000000000}`,
		"largest integer": curator + `9223372036854775807}`,
		"infinite load":   `{"addr":"b:1","load":1e999}`,
		"infinite weight": `{"addr":"b:1","meta":{"weight":"Inf"}}`,
		"weight NaN":      `{"addr":"b:1","meta":{"weight":"NaN"}}`,
	}
	for name, since := range impossibleTimes() {
		cases[name] = `{"addr":"b:1","state":"passing","by":"ann","since":"` + since + `"}`
	}
	for name, data := range cases {
		t.Run(name, func(t *testing.T) {
			withControlPlane(t, discoveryhttp.Config{}, func(_ *testing.T, f *frontend) {
				f.wantResponse(201, "", "PUT", api+"/a:1", "")
				f.store(tiers.OpCreate, "/services/api/b:1", []byte(data))
				advance(time.Second)
				f.wantResponse(200, `"address":"b:1","state":"passing"`, "GET", api, "")

				f.wantResponse(200, "no new requests\n", "PUT", api+"/b:1/drain", "")
				advance(time.Second)
				f.wantResponse(200, `"state":"draining"`, "GET", api+"/b:1", "")
			})
		})
	}
}

func TestDrainWithImpossibleTimeStaysInEffect(t *testing.T) {
	for name, since := range impossibleTimes() {
		t.Run(name, func(t *testing.T) {
			withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
				f.wantResponse(200, "", "PUT", api+"/a:1/drain?force=true", "")
				path := tiers.OwnPath + "/services/%2Fservices%2Fapi"
				v, err := f.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
				if err != nil {
					t.Fatal(err)
				}
				f.store(tiers.OpSetData, path,
					regexp.MustCompile(`"since":"[^"]*`).ReplaceAll(v.Data, []byte(`"since":"`+since)))
				f.wantResponse(201, "", "PUT", api+"/a:1", "")
				advance(time.Second)

				f.wantResponse(200, `"state":"draining"`, "GET", api, "")
				f.wantResponse(200, `"drains":[{"id":"a:1",`, "GET", api+"/-/settings", "")
				f.wantResponse(200, "", "PUT", api+"/b:1/drain?force=true", "")
			})
		})
	}
}
