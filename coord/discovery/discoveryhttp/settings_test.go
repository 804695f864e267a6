package discoveryhttp_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// withControlPlane runs test against a handler whose cluster can store service settings.
func withControlPlane(t *testing.T, cfg discoveryhttp.Config, test func(*testing.T, *front)) {
	t.Helper()
	t.Parallel()
	_, spec := description(t)
	o := memtier.Options{Histories: 1} // at the newest feature level
	clustertest.Run(t, o, func(t *testing.T, base *clustertest.Cluster) {
		c := &cluster{Cluster: base, spec: spec}
		f, stop := c.front(t, cfg)
		defer stop()
		test(t, f)
	})
}

func TestDrainSurvivesRenewals(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *front) {
		f.wants(201, "", "PUT", api+"/a:1", "")
		f.wants(200, "no new requests\n", "PUT", api+"/a:1/drain?why=disk", "")
		for _, state := range []string{"critical", "passing", "critical"} {
			pass(time.Second)
			f.wants(200, "", "PUT", api+"/a:1", `{"state":"`+state+`"}`)
			f.wants(200, `"state":"draining"`, "GET", api+"/a:1", "")
		}
		f.wants(200, `"drains":[{"id":"a:1",`, "GET", api+"/-/settings", "")
		f.wants(200, "", "DELETE", api+"/a:1/drain", "")
		pass(time.Second)
		f.wants(200, `"state":"critical"`, "GET", api+"/a:1", "")
		f.wants(200, "", "PUT", api+"/b:1/drain?force=true", "")
		f.wants(200, "", "DELETE", api+"/b:1/drain", "")
		f.wants(404, "", "DELETE", api+"/b:1/drain", "")
	})
}

func TestPolicyAndRemoval(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *front) {
		f.wants(400, "invalid policy", "PUT", api+"/-/policy?policy=closed", "")
		f.wants(200, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wants(200, `"policy":"fail-closed","drains":[]`, "GET", api+"/-/settings", "")
		f.wants(201, "", "PUT", api+"/a:1", "")
		f.wants(409, "still has registered instances", "DELETE", api, "")
		f.wants(204, "", "DELETE", api+"/a:1", "")
		f.wants(204, "", "DELETE", api, "")
		f.wants(200, `"policy":"fail-open"`, "GET", api+"/-/settings", "")
		f.wants(404, "does not exist", "DELETE", api, "")
	})
}

func TestDeleteRemovesRetainedInstance(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *front) {
		other, stop := f.front(t, discoveryhttp.Config{})
		other.wants(201, "", "PUT", api+"/a:1", "")
		stop()
		pass(time.Minute) // its session expires
		f.wants(200, `"retained":true`, "GET", api+"/a:1", "")
		f.wants(204, "", "DELETE", api+"/a:1", "")
		f.wants(404, "", "GET", api+"/a:1", "")
		f.wants(404, "", "DELETE", api+"/a:1", "")
	})
}

func TestOperatorIdentities(t *testing.T) {
	owner := tiers.Identity{Scheme: "digest", ID: "owner:hash"}
	var identities []tiers.Identity
	cfg := discoveryhttp.Config{Operator: func(*http.Request) []tiers.Identity { return identities }}
	withControlPlane(t, cfg, func(t *testing.T, f *front) {
		f.wants(201, "", "PUT", api+"/a:1", "")
		if _, err := tiers.Do(t.Context(), f.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/services/api", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone},
				{Perms: tiers.PermAll, Who: owner}},
		}}}); err != nil {
			t.Fatal(err)
		}
		f.wants(403, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wants(200, "not durable", "PUT", api+"/a:1/drain", "") // the instance's ACL is open
		identities = []tiers.Identity{owner}
		f.wants(200, "", "PUT", api+"/-/policy?policy=fail-closed", "")
		f.wants(200, "no new requests\n", "PUT", api+"/a:1/drain", "")
		identities = nil
		f.wants(403, "", "DELETE", api+"/a:1/drain", "")
	})
}

func TestSettingsWithoutControlPlane(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		f, stop := c.front(t, discoveryhttp.Config{})
		defer stop()
		f.wants(201, "", "PUT", api+"/a:1", "")
		f.wants(200, "not durable", "PUT", api+"/a:1/drain", "")
		f.wants(409, "feature level 2", "PUT", api+"/-/policy?policy=fail-closed", "")
	})
}
