package discoveryhttp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

func TestCachedListingsFollowChangesAndACLs(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		wantListed := func(address string, want bool) {
			t.Helper()
			for _, path := range []string{api, "/v1/http_sd", api, "/v1/http_sd"} {
				if _, text := f.request("GET", path, ""); strings.Contains(text, address) != want {
					t.Errorf("GET %s = %s, want %s listed = %v", path, text, address, want)
				}
			}
		}
		for _, address := range []string{"first:1", "second:1"} {
			wantListed(address, false)
			f.wantResponse(201, "", "PUT", api+"/"+address, `{"ttl": "1h"}`)
			advance(time.Second)
			wantListed(address, true)
		}
		if _, err := tiers.Do(t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/services/api", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}},
		}}}); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		wantListed("first:1", false)
	})
}

func TestListingsBelowPrefixNeedNoPermissionAboveIt(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		for _, instance := range []string{"red/a:1", "red%2Fapi/b:1", "red%2Fapi%2Fv2/c:1", "redder/d:1"} {
			f.wantResponse(201, "", "PUT", "/v1/services/"+instance, `{"ttl": "1h"}`)
		}
		if _, err := tiers.Do(t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/services", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}},
		}}}); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)

		for _, below := range []string{"red", "/services/red", "/services/red/"} {
			f.wantResponse(200, `["red","red/api","red/api/v2"]`, "GET", "/v1/services?below="+below, "")
		}
		f.wantResponse(200, `"services":[]`, "GET", "/v1/services?below=missing", "")
		_, text := f.request("GET", "/v1/http_sd?below=red/api", "")
		for address, want := range map[string]bool{"a:1": false, "b:1": true, "c:1": true, "d:1": false} {
			if strings.Contains(text, address) != want {
				t.Errorf("targets below red/api = %s, want %s listed = %v", text, address, want)
			}
		}

		f.wantResponse(403, "below=PATH", "GET", "/v1/services", "")
		f.wantResponse(400, "omit one", "GET", "/v1/http_sd?below=red&service=red", "")
		for _, below := range []string{"/", "/config", "/servicesx", "a/../b", strings.Repeat("a", 256)} {
			f.wantResponse(400, "want a path like", "GET", "/v1/services?below="+below, "")
		}
	})
}
