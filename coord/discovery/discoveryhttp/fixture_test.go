package discoveryhttp_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/gorillamux"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// cluster adds the OpenAPI description to the shared fixture.
type cluster struct {
	*clustertest.Cluster
	spec routers.Router
}

// frontend is a process that serves the HTTP API. It implements discoveryhttp.Node and
// discovery.Node, so tests can also use it as a Go client.
type frontend struct {
	t *testing.T
	*cluster
	keeper *session.Keeper
	*discoveryhttp.Handler
}

func (f *frontend) Tier() tiers.Tier { return f.Sessions.Tier() }

func (f *frontend) NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error) {
	return f.keeper.Open(ctx, timeout)
}

func (f *frontend) Session(ctx context.Context) (*session.Session, error) {
	return f.keeper.Shared(ctx, 10*time.Second)
}

// withCluster runs f in parallel on fake time, with the contract of an eventual route. It adds
// Multi, because the eventual tier also replaces a registration in one transaction.
func withCluster(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	_, spec := loadOpenAPI(t)
	o := memtier.Options{Mounts: []string{"/services"},
		Contract: tiers.Contract{Tier: "eventual", Ephemeral: true, Multi: true, MinorityWritable: true}}
	clustertest.Run(t, o, func(t *testing.T, c *clustertest.Cluster) {
		f(t, &cluster{Cluster: c, spec: spec})
	})
}

// frontend starts a frontend. The returned function stops it, as SIGTERM would.
func (c *cluster) frontend(t *testing.T, cfg discoveryhttp.Config) (f *frontend, stop func()) {
	t.Helper()
	f = &frontend{t: t, cluster: c}
	f.keeper = session.NewKeeper("test", f.Tier(), c.Sessions, slog.New(slog.DiscardHandler))
	cfg.Node = f
	var err error
	if f.Handler, err = discoveryhttp.New(cfg); err != nil {
		t.Fatal(err)
	}
	return f, func() {
		f.Close()
		f.keeper.Close(context.Background(), true)
	}
}

// Close closes the handler. It hides the Close method of the embedded cluster.
func (f *frontend) Close() { f.Handler.Close() }

func loadOpenAPI(t *testing.T) (*openapi3.T, routers.Router) {
	t.Helper()
	response := httptest.NewRecorder()
	h, err := discoveryhttp.New(discoveryhttp.Config{Node: new(frontend), Dir: "/none"})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/v1/openapi.yaml", nil))
	doc, err := openapi3.NewLoader().LoadFromData(response.Body.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	router, err := gorillamux.NewRouter(doc)
	if err != nil {
		t.Fatal(err)
	}
	return doc, router
}

// request sends a request, and validates it and its response against the OpenAPI description.
func (f *frontend) request(method, path, body string) (code int, text string) {
	f.t.Helper()
	r := httptest.NewRequestWithContext(f.t.Context(), method, path, strings.NewReader(body))
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	w := httptest.NewRecorder()
	f.ServeHTTP(w, r)
	text = w.Body.String()
	route, params, err := f.spec.FindRoute(r)
	if err != nil {
		if w.Code/100 == 2 {
			f.t.Errorf("%s %s returned %d, but is not in the OpenAPI description: %v",
				method, path, w.Code, err)
		}
		return w.Code, text
	}
	r.Body = io.NopCloser(strings.NewReader(body)) // the handler has consumed it
	input := &openapi3filter.RequestValidationInput{Request: r, PathParams: params, Route: route}
	if err := openapi3filter.ValidateRequest(f.t.Context(), input); err != nil && w.Code/100 == 2 {
		f.t.Errorf("%s %s %s returned %d, but violates the OpenAPI description: %v",
			method, path, body, w.Code, err)
	}
	response := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: w.Code, Header: w.Header(),
		Body:    io.NopCloser(bytes.NewReader(w.Body.Bytes())),
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	}
	if err := openapi3filter.ValidateResponse(f.t.Context(), response); err != nil {
		f.t.Errorf("%s %s %s: response %d %s violates the OpenAPI description: %v",
			method, path, body, w.Code, text, err)
	}
	return w.Code, text
}

// wantResponse sends a request, checks the status and a substring of the body, and returns the
// body.
func (f *frontend) wantResponse(code int, substring, method, path, body string) string {
	f.t.Helper()
	got, text := f.request(method, path, body)
	if got != code || !strings.Contains(text, substring) {
		f.t.Errorf("%s %s %s = %d %s; want %d with %q", method, path, body, got, text, code, substring)
	}
	return text
}

// get reads a service.
func (f *frontend) get(path string) (s servicejson.Service) {
	f.t.Helper()
	text := f.wantResponse(http.StatusOK, "", http.MethodGet, path, "")
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		f.t.Errorf("decode the service: %v: %s", err, text)
	}
	return s
}

// formatService lists the instances as ID, or as ID=STATE unless they are passing, and removed ones
// as -ID.
func formatService(s *servicejson.Service) string {
	var all []string
	for _, i := range append(s.Instances, s.Changed...) {
		if i.State != discovery.Passing {
			i.ID += "=" + i.State.String()
		}
		all = append(all, i.ID)
	}
	for _, id := range s.Removed {
		all = append(all, "-"+id)
	}
	return strings.Join(all, " ")
}

func advance(d time.Duration) { clustertest.Advance(d) }
