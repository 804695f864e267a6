package discoveryhttp_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

const api = "/v1/services/api"

func TestRegisterUpdateAndDeleteInstance(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(200, `{"services":[]}`, "GET", "/v1/services", "")
		f.wantResponse(200, `"instances":[`, "GET", api, "")
		f.wantResponse(201, "10.0.0.5:80 is registered for 30s", "PUT", api+"/10.0.0.5:80", "")
		f.wantResponse(204, "", "PUT", api+"/10.0.0.5:80", "")
		f.wantResponse(201, "", "PUT", api+"/b", `{"address": "b:1", "zone": "b", "version": "1.2",
			"weight": 0.5, "ports": {"admin": 9091}, "metadata": {"team": "x"}, "ttl": "1m", "load": 0.2}`)
		f.wantResponse(200, `{"services":["api"]}`, "GET", "/v1/services", "")
		s := f.get(api)
		if formatService(&s) != "10.0.0.5:80 b" || s.Rule != "live" {
			t.Errorf("service = %+v, want two live instances", s)
		}
		b := s.Instances[1]
		if b.Address != "b:1" || b.Zone != "b" || b.Version != "1.2" || b.Weight != 0.5 ||
			b.Load != 0.2 ||
			b.Ports["admin"] != 9091 || len(b.Metadata) != 1 || b.Metadata["team"] != "x" ||
			b.TTL != "1m0s" ||
			!b.Ready {
			t.Errorf("instance b = %+v, want the registered fields", b)
		}
		again, err := json.Marshal(b)
		if err != nil {
			t.Fatal(err)
		}
		f.wantResponse(200, "", "PUT", api+"/b", string(again)) // the body now has an explicit state
		f.wantResponse(204, "", "PUT", api+"/b", string(again))
		f.wantResponse(200, "", "PUT", api+"/b",
			`{"address": "b:1", "state": "draining", "why": "a new disk"}`)
		f.wantResponse(200, `"state":"draining","ready":false,`, "GET", api+"/b", "")
		if i := f.get(api).Instances[1]; i.Why != "a new disk" || i.Zone != "" ||
			i.Metadata != nil || i.Weight != 1 {
			t.Errorf("instance = %+v, want omitted fields to be reset", i)
		}
		f.wantResponse(204, "", "DELETE", api+"/b", "")
		f.wantResponse(404, "api has no instance b", "GET", api+"/b", "")
		f.wantResponse(404, "api has no instance b", "DELETE", api+"/b", "")
		f.wantResponse(201, "", "PUT", "/v1/services/team%2Fweb/w:1", "")
		if s := f.get("/v1/services/team%2Fweb"); formatService(&s) != "w:1" {
			t.Errorf("nested service = %+v, want instance w:1", s)
		}
	})
}

func TestOperatorDrainsAndRestoresInstance(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{
			Caller: func(*http.Request) string { return "ann" }})
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(201, "", "PUT", api+"/b:1", "")
		f.wantResponse(201, "", "PUT", "/v1/services/web/drain", `{"address": "c:1"}`)
		f.wantResponse(200, "callers send it no new requests", "PUT",
			api+"/a:1/drain?why=a+new+disk", "")
		advance(time.Second)
		f.wantResponse(200, `"ready":false,`, "GET", api+"/a:1", "")
		f.wantResponse(200, `"by":"ann","why":"a new disk"`, "GET", api+"/a:1", "")
		f.wantResponse(200, `{"service":"api","instances":2,"ready":1,"rule":"live"`, "GET",
			"/v1/services?counts=true&like=AP", "")
		f.wantResponse(200, `{"services":["web"]}`, "GET", "/v1/services?like=web", "")
		f.wantResponse(200, "is no longer drained", "DELETE", api+"/a:1/drain", "")
		advance(time.Second)
		f.wantResponse(200, `"state":"passing","ready":true,`, "GET", api+"/a:1", "")
		f.wantResponse(404, "api has no instance none", "PUT", api+"/none/drain", "")
	})
}

func TestInstanceExpiresWithoutRenewals(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		for _, id := range []string{"a:1", "b:1", "c:1"} {
			f.wantResponse(201, "", "PUT", api+"/"+id, "")
		}
		for range 10 {
			advance(20 * time.Second)
			f.wantResponse(204, "", "PUT", api+"/a:1", "")
			f.wantResponse(204, "", "PUT", api+"/b:1", "")
			f.get(api)
		}
		s := f.get(api)
		if formatService(&s) != "a:1 b:1" {
			t.Errorf("service = %+v, want only the renewed a:1 and b:1", s)
		}
		// A missed renewal is a failed check, so the instance is not a last resort.
		advance(35 * time.Second)
		if s = f.get(api); formatService(&s) != "" || s.Rule != "live" {
			t.Errorf("service = %+v, want it live and empty", s)
		}
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		if s = f.get(api); formatService(&s) != "a:1" || s.Rule != "live" {
			t.Errorf("service = %+v, want it live with a:1", s)
		}
	})
}

func TestInstanceStaysListedWhenRenewedAtAnotherHTTPServer(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		caller, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		w, err := discovery.Follow(t.Context(), caller, "/services/api")
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		missing := 0
		work := make(chan struct{})
		go func() {
			defer close(work)
			for change := range w.Changes(t.Context()) {
				if change.Set.Get("a") == nil {
					missing++
				}
			}
		}()
		const body = `{"address": "a:1"}`
		first, stopFirst := c.frontend(t, discoveryhttp.Config{})
		first.wantResponse(201, "", "PUT", api+"/a", body)
		advance(time.Second)
		missing = 0
		stopFirst()
		first.wantResponse(503, "retry at another member", "PUT", api+"/a", body)
		advance(10 * time.Second)
		second, stopSecond := c.frontend(t, discoveryhttp.Config{})
		defer stopSecond()
		second.wantResponse(409, "at a:1, registered with a TTL of 30s", "PUT", api+"/a",
			`{"address": "b:1"}`)
		second.wantResponse(201, "", "PUT", api+"/a", body)
		advance(15 * time.Second)
		// A client may also alternate between frontends, for example behind a proxy.
		for range 3 {
			caller.wantResponse(201, "", "PUT", api+"/a", body)
			advance(5 * time.Second)
			second.wantResponse(201, "", "PUT", api+"/a", body)
			advance(5 * time.Second)
		}
		if missing > 0 {
			t.Errorf("the watcher saw the instance missing %d times, want 0", missing)
		}
		caller.wantResponse(204, "", "DELETE", api+"/a", "")
		advance(time.Minute)
		if s := caller.get(api); formatService(&s) != "" {
			t.Errorf("service after DELETE = %+v, want no instances", s)
		}
		w.Close()
		<-work
	})
}

// A server that has lost a registration to another one must not undo the client's DELETE there.
func TestReplacedHTTPRegistrationDoesNotReturn(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, stopFirst := c.frontend(t, discoveryhttp.Config{})
		defer stopFirst()
		second, stopSecond := c.frontend(t, discoveryhttp.Config{})
		defer stopSecond()
		first.wantResponse(201, "", "PUT", api+"/a:1", "")
		second.wantResponse(201, "", "PUT", api+"/a:1", "")
		advance(time.Second)
		second.wantResponse(204, "", "DELETE", api+"/a:1", "")
		advance(5 * time.Second)
		if i, err := discovery.Get(t.Context(), first, "/services/api", "a:1"); err == nil {
			t.Errorf("instance after its DELETE = %+v, want none", i)
		}
		first.wantResponse(201, "", "PUT", api+"/a:1", "")
	})
}

// TestShutdownDrainsInstancesUntilRenewedElsewhere covers an agent whose host shuts down.
func TestShutdownDrainsInstancesUntilRenewedElsewhere(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		other, stopOther := c.frontend(t, discoveryhttp.Config{})
		defer stopOther()
		f, stop := c.frontend(t, discoveryhttp.Config{})
		for _, id := range []string{"a:1", "b:1"} {
			f.wantResponse(201, "", "PUT", api+"/"+id, "")
		}
		other.wantResponse(201, "", "PUT", api+"/c:1", "")
		f.Drain(t.Context())
		f.wantResponse(503, "retry at another member", "PUT", api+"/a:1", "")
		synctest.Wait()
		if s := other.get(api); formatService(&s) != "a:1=draining b:1=draining c:1" ||
			s.Instances[0].Ready || s.Rule != "live" {
			t.Errorf("service = %+v, want a:1 and b:1 draining, and c:1 passing", s)
		}
		stop()
		other.wantResponse(201, "", "PUT", api+"/a:1", "")
		if s := other.get(api); formatService(&s) != "a:1 b:1=draining c:1" {
			t.Errorf("service after renewing a:1 = %+v, want only b:1 draining", s)
		}
		advance(29 * time.Second)
		other.wantResponse(204, "", "PUT", api+"/a:1", "")
		other.wantResponse(204, "", "PUT", api+"/c:1", "")
		advance(10 * time.Second)
		if s := other.get(api); formatService(&s) != "a:1 c:1" || s.Rule != "live" {
			t.Errorf("service after the TTL = %+v, want a:1 and c:1", s)
		}
	})
}

func TestOperatorMarkSurvivesRenewalAtAnotherFrontend(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		if err := discovery.Mark(t.Context(), f, "/services/api", "a:1", discovery.Draining, "ops",
			"a new disk"); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		f.wantResponse(204, "", "PUT", api+"/a:1", "")
		f.Drain(t.Context())
		stop()
		other, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		other.wantResponse(201, "", "PUT", api+"/a:1", "")
		if s := other.get(api); formatService(&s) != "a:1=draining" ||
			s.Instances[0].Why != "a new disk" {
			t.Errorf("service = %+v, want a:1 draining with the operator's reason", s)
		}
	})
}

func TestHTTPCannotChangeInstanceOwnedBySession(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		r, err := discovery.Register(t.Context(), f, "/services/api",
			discovery.Instance{Addr: "a:1"})
		if err != nil {
			t.Fatal(err)
		}
		f.wantResponse(409, "at a:1, owned by a client session", "PUT", api+"/a:1", "")
		f.wantResponse(409, "strata services drain api a:1", "DELETE", api+"/a:1", "")
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		f.wantResponse(409, "at a:1, registered with a TTL of 30s", "PUT", api+"/a:1",
			`{"address": "a:2"}`)
		// A client with a session can take over an HTTP registration.
		if r, err = discovery.Register(t.Context(), f, "/services/api",
			discovery.Instance{Addr: "a:1"}); err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		advance(time.Second)
		f.wantResponse(409, "at a:1, owned by a client session", "PUT", api+"/a:1", "")
		advance(time.Minute)
		if s := f.get(api); formatService(&s) != "a:1" {
			t.Errorf("service = %+v, want a:1", s)
		}
	})
}

func TestInvalidRequestsAreRejectedWithExplanation(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		long := strings.Repeat("x", 256)
		for _, x := range []struct {
			code                          int
			substring, method, path, body string
		}{
			{400, "want HOST:PORT", "PUT", api + "/a", ""},
			{400, "want HOST:PORT", "PUT", api + "/a", `{"address": "10.0.0.5"}`},
			{400, "want a port", "PUT", api + "/a", `{"address": "a:http"}`},
			{400, "want a port", "PUT", api + "/a", `{"address": "a:0"}`},
			{400, "want a host", "PUT", api + "/a", `{"address": ":80"}`},
			{400, "want a host", "PUT", api + "/a", `{"address": "a b:80"}`},
			{400, "not a wildcard", "PUT", api + "/0.0.0.0:80", ""},
			{400, "not a wildcard", "PUT", api + "/a", `{"address": "[::]:80"}`},
			{400, "not a multicast", "PUT", api + "/224.0.0.1:80", ""},
			{400, `unknown field "addr"`, "PUT", api + "/a", `{"addr": "a:1"}`},
			{400, `"weight" is a string, but must be a number`, "PUT", api + "/a", `{"weight": "1"}`},
			{400, `"address" is a number, but must be a string`, "PUT", api + "/a", `{"address": 1}`},
			{400, `the body is an array, but must be an object`, "PUT", api + "/a", `[]`},
			{400, `must be a whole number`, "PUT", api + "/a", `{"ports": {"a": 1.5}}`},
			{400, `want 1 to 65535`, "PUT", api + "/a:1", `{"ports": {"a": 70000}}`},
			{400, `"state": "draining"`, "PUT", api + "/a:1", `{"weight": 0}`},
			{400, `"state": "draining"`, "PUT", api + "/a:1", `{"metadata": {"weight": "0.0"}}`},
			{400, `weight "0" in "metadata"`, "PUT", api + "/a:1", `{"metadata": {"weight": 0}}`},
			{400, `weight "0,5" in "metadata"`, "PUT", api + "/a:1", `{"metadata": {"weight": "0,5"}}`},
			{400, `weight "" in "metadata"`, "PUT", api + "/a:1", `{"metadata": {"weight": ""}}`},
			{400, `"team" in "metadata" must be a string`, "PUT", api + "/a:1", `{"metadata": {"team": 5}}`},
			{400, `"metadata" is an array, but must be an object`, "PUT", api + "/a:1", `{"metadata": []}`},
			{400, "IPv6 zone", "PUT", api + "/a", `{"address": "[fe80::1%a;\nb]:80"}`},
			{400, `want passing`, "PUT", api + "/a:1", `{"state": "fine"}`},
			{400, `from 1s to 24h`, "PUT", api + "/a:1", `{"ttl": "30"}`},
			{400, `from 1s to 24h`, "PUT", api + "/a:1", `{"ttl": "1ms"}`},
			{400, `0 (idle)`, "PUT", api + "/a:1", `{"load": -1}`},
			{400, `a:1 in the URL`, "PUT", api + "/a:1", `{"id": "b"}`},
			{400, `unexpected data after`, "PUT", api + "/a:1", `{} {}`},
			{400, `invalid request body: `, "PUT", api + "/a:1", `address=a`},
			{413, `65536 bytes`, "PUT", api + "/a:1", `{"why": "` + strings.Repeat("x", 64<<10) + `"}`},
			{400, `longer than 255`, "PUT", api + "/" + long, ""},
			{400, `longer than 255`, "GET", "/v1/services/" + long, ""},
			{400, `must not contain a slash`, "PUT", api + "/a%2Fb", ""},
			{400, `control characters`, "GET", "/v1/services/a%00", ""},
			{400, `control characters`, "GET", "/v1/services/a%2F%2Fb", ""},
			{400, `control characters`, "GET", "/v1/services/..%2Flocks", ""},
			{400, `wait parameter requires index`, "GET", api + "?wait=3s", ""},
			{400, `want the index`, "GET", api + "?index=x", ""},
			{400, `at most 10m`, "GET", api + "?index=1&wait=30", ""},
			{400, `at most 10m`, "GET", api + "?index=1&wait=1h", ""},
			{404, `see /v1/openapi.yaml`, "GET", "/v1/services/a/b/c", ""},
			{405, `does not support POST: use GET, PUT, DELETE`, "POST", api + "/a", ""},
			{405, `does not support PUT: use GET, DELETE`, "PUT", api, ""},
		} {
			f.wantResponse(x.code, x.substring, x.method, x.path, x.body)
		}
		f.wantResponse(200, `{"services":[]}`, "GET", "/v1/services", "") // nothing was registered
	})
}

func TestOutageServesCachedReadsAndFailsOtherRequestsQuickly(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		f.wantResponse(201, "", "PUT", api+"/b:1", "")
		f.get(api)
		c.SetUnavailable(tiers.ErrUnavailable)
		advance(20 * time.Second)
		s := f.get(api)
		if formatService(&s) != "a:1 b:1" || s.Rule != "kept-cut" || s.RuleWhy == "" ||
			s.RuleSince.IsZero() {
			t.Errorf("service = %+v, want both instances under rule kept-cut, with a reason and time",
				s)
		}
		began := time.Now()
		f.wantResponse(503, "temporarily unavailable", "GET", "/v1/services/web", "")
		f.wantResponse(503, "temporarily unavailable", "GET", "/v1/services", "")
		f.wantResponse(503, "temporarily unavailable", "GET", "/v1/http_sd", "")
		f.wantResponse(503, "temporarily unavailable", "PUT", "/v1/services/web/a:1", "")
		f.wantResponse(503, "as soon as the cluster is reachable", "DELETE", api+"/a:1", "")
		if took := time.Since(began); took > 30*time.Second {
			t.Errorf("five failing requests took %v, want at most 30s", took)
		}
		advance(time.Minute)
		c.SetUnavailable(nil)
		advance(10 * time.Second)
		if names, err := f.Tier().Read(t.Context(), tiers.Query{Path: "/services/api",
			Want: tiers.WantChildren}); err != nil || len(names.Children) > 0 {
			t.Errorf("instances = %v, %v, want none: one was deleted and one expired",
				names.Children, err)
		}
	})
}

func TestPrometheusDiscoveryListsTargetsWithLabels(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(200, "[]", "GET", "/v1/http_sd", "")
		f.wantResponse(201, "", "PUT", api+"/a", `{"address": "a:1", "zone": "b", "version": "2", "state": "draining",
			"ports": {"metrics": 9100}, "metadata": {"team.name": "x"}}`)
		f.wantResponse(201, "", "PUT", "/v1/services/web/w:1", "")
		const web = `{"targets":["w:1"],"labels":{"__meta_strata_address":"w:1","__meta_strata_id":"w:1",` +
			`"__meta_strata_service":"web","__meta_strata_state":"passing"}}`
		const labels = `"labels":{"__meta_strata_address":"a:1","__meta_strata_id":"a",` +
			`"__meta_strata_metadata_team_name":"x","__meta_strata_port_metrics":"9100",` +
			`"__meta_strata_service":"api","__meta_strata_state":"draining","__meta_strata_version":"2",` +
			`"__meta_strata_zone":"b"}}`
		for query, want := range map[string]string{
			"":                                   `[{"targets":["a:1"],` + labels + `,` + web + `]`,
			"?service=web":                       `[` + web + `]`,
			"?service=web&service=web":           `[` + web + `]`,
			"?service=none":                      `[]`,
			"?service=api&port=metrics":          `[{"targets":["a:9100"],` + labels + `]`,
			"?port=metrics&service=web":          `[]`,
			"?service=" + strings.Repeat("x", 9): `[]`,

			"?meta=version=2":                `[{"targets":["a:1"],` + labels + `]`,
			"?meta=version=3":                `[]`,
			"?meta=team.name=x&meta=zone=c":  `[]`,
			"?meta=team.name=x&port=metrics": `[{"targets":["a:9100"],` + labels + `]`,
			"?meta=version=2&service=web":    `[]`,
		} {
			if text := f.wantResponse(200, "", "GET", "/v1/http_sd"+query, ""); text != want+"\n" {
				t.Errorf("GET /v1/http_sd with %q = %s, want %s", query, text, want)
			}
		}
		f.wantResponse(400, "invalid service name", "GET", "/v1/http_sd?service=a//b", "")
	})
}

func TestOpenAPIDescriptionMatchesRoutes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		doc, _ := loadOpenAPI(t)
		n := 0
		for path, item := range doc.Paths.Map() {
			for method := range item.Operations() {
				n++
				path := strings.NewReplacer("{service}", "api", "{id}", "a:1").Replace(path)
				if code, text := f.request(method, path, ""); code == 405 ||
					strings.Contains(text, "no endpoint at") {
					t.Errorf("%s %s = %d %s, want the endpoint to exist", method, path, code, text)
				}
			}
		}
		if want := discoveryhttp.Routes(); n != want {
			t.Errorf("described operations = %d, want %d", n, want)
		}
	})
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	for _, cfg := range []discoveryhttp.Config{{}, {Node: new(frontend), Dir: "/"},
		{Node: new(frontend), Dir: "services"},
		{Node: new(frontend), MaxWaiting: -1}} {
		if _, err := discoveryhttp.New(cfg); err == nil {
			t.Errorf("New(%+v) = nil, want an error", cfg)
		}
	}
}

var _ http.Handler = (*discoveryhttp.Handler)(nil)
