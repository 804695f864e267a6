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
