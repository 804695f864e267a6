package discoveryhttp_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// withControlPlane runs test against a handler whose cluster can store service settings.
func withControlPlane(t *testing.T, cfg discoveryhttp.Config, test func(*testing.T, *frontend)) {
	t.Helper()
	t.Parallel()
	_, spec := loadOpenAPI(t)
	o := memtier.Options{Histories: 1} // at the newest feature level
	clustertest.Run(t, o, func(t *testing.T, base *clustertest.Cluster) {
		c := &cluster{Cluster: base, spec: spec}
		f, stop := c.frontend(t, cfg)
		defer stop()
		test(t, f)
	})
}

func TestDrainSurvivesRenewals(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(200, "no new requests\n", "PUT", api+"/a:1/drain?why=disk", "")
		for _, state := range []string{"critical", "passing", "critical"} {
			advance(time.Second)
			f.wantResponse(200, "", "PUT", api+"/a:1", `{"state":"`+state+`"}`)
			f.wantResponse(200, `"state":"draining"`, "GET", api+"/a:1", "")
		}
		f.wantResponse(200, `"drains":[{"id":"a:1",`, "GET", api+"/-/settings", "")
		f.wantResponse(200, "", "DELETE", api+"/a:1/drain", "")
		advance(time.Second)
		f.wantResponse(200, `"state":"critical"`, "GET", api+"/a:1", "")
		f.wantResponse(200, "", "PUT", api+"/b:1/drain?force=true", "")
		f.wantResponse(200, `"forced":true}]`, "GET", api+"/-/settings", "")
		f.wantResponse(200, "", "DELETE", api+"/b:1/drain", "")
		f.wantResponse(404, "", "DELETE", api+"/b:1/drain", "")
	})
}

// The drain of a lost instance needs no force, so it can be dropped once the instance is replaced.
func TestFullSettingsDropOnlyUnforcedDrains(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		other, stop := f.frontend(t, discoveryhttp.Config{})
		other.wantResponse(201, "", "PUT", api+"/a:1", "")
		stop()
		advance(time.Minute) // its session expires
		f.wantResponse(200, "", "PUT", api+"/forced:1/drain?force=true", "")
		advance(time.Second)
		f.wantResponse(200, "", "PUT", api+"/a:1/drain", "")
		f.wantResponse(201, "", "PUT", api+"/b:1", "")

		// Fill the settings with one forced drain, which leaves ten bytes free.
		path := tiers.OwnPath + "/services/%2Fservices%2Fapi"
		v, err := f.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if err != nil {
			t.Fatal(err)
		}
		const format = `{"drains":{"pad":{"since":"2000-01-01T00:00:00.000000001Z","why":"%s"},%s`
		rest := strings.TrimPrefix(string(v.Data), `{"drains":{`)
		free := 256<<10 - len(`"fail_closed":true,`) - len(fmt.Sprintf(format, "", rest))
		if _, err := tiers.Do(t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion,
			Data: fmt.Appendf(nil, format, strings.Repeat("x", free-10), rest),
		}}}); err != nil {
			t.Fatal(err)
		}

		f.wantResponse(413, "settings are full", "PUT",
			api+"/b:1/drain?why="+strings.Repeat("x", 100), "")
		f.wantResponse(200, "", "PUT", api+"/b:1/drain", "")
		f.wantResponse(200, `"drains":[{"id":"b:1",`, "GET", api+"/-/settings", "")
		f.wantResponse(200, `{"id":"forced:1",`, "GET", api+"/-/settings", "")
	})
}

func TestServiceDeletionRequiresNoInstancesAndResetsPolicy(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		f.wantResponse(400, "invalid policy", "PUT", api+"/-/policy?policy=closed", "")
		f.wantResponse(200, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wantResponse(200, `"policy":"fail-closed","drains":[]`, "GET", api+"/-/settings", "")
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(409, "still has registered instances", "DELETE", api, "")
		f.wantResponse(204, "", "DELETE", api+"/a:1", "")
		f.wantResponse(204, "", "DELETE", api, "")
		f.wantResponse(200, `"policy":"fail-open"`, "GET", api+"/-/settings", "")
		f.wantResponse(404, "does not exist", "DELETE", api, "")
	})
}

func TestDeleteRemovesRetainedInstance(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		other, stop := f.frontend(t, discoveryhttp.Config{})
		other.wantResponse(201, "", "PUT", api+"/a:1", "")
		stop()
		advance(time.Minute) // its session expires
		f.wantResponse(200, `"retained":true`, "GET", api+"/a:1", "")
		f.wantResponse(204, "", "DELETE", api+"/a:1", "")
		f.wantResponse(404, "", "GET", api+"/a:1", "")
		f.wantResponse(404, "", "DELETE", api+"/a:1", "")
	})
}

func TestCountsOmitRetainedInstancesFromReady(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		other, stop := f.frontend(t, discoveryhttp.Config{})
		other.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(200, `"instances":1,"ready":1,`, "GET", "/v1/services?counts=true", "")
		stop()
		advance(time.Minute) // its session expires
		f.wantResponse(200, `"instances":1,"ready":0,`, "GET", "/v1/services?counts=true", "")
		f.wantResponse(200, `"state":"unreachable","ready":true`, "GET", api, "")
	})
}

func TestOperatorIdentitiesAuthorizePolicyAndDrainChanges(t *testing.T) {
	owner := tiers.Identity{Scheme: "digest", ID: "owner:hash"}
	var identities []tiers.Identity
	cfg := discoveryhttp.Config{Operator: func(*http.Request) []tiers.Identity { return identities }}
	withControlPlane(t, cfg, func(t *testing.T, f *frontend) {
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		if _, err := tiers.Do(t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/services/api", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone},
				{Perms: tiers.PermAll, Who: owner}},
		}}}); err != nil {
			t.Fatal(err)
		}
		f.wantResponse(403, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wantResponse(200, "not durable", "PUT", api+"/a:1/drain", "") // the instance's ACL is open
		identities = []tiers.Identity{owner}
		f.wantResponse(200, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wantResponse(200, "no new requests\n", "PUT", api+"/a:1/drain", "")
		identities = nil
		f.wantResponse(403, "", "DELETE", api+"/a:1/drain", "")
	})
}

func TestPolicyAndDurableDrainRequireControlPlane(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(200, "not durable", "PUT", api+"/a:1/drain", "")
		f.wantResponse(409, "strong or readonly route", "PUT", api+"/-/policy?policy=fail-closed", "")
	})
}
