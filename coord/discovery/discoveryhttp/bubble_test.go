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

// front is a process that answers for a cluster over HTTP. As a discoveryhttp.Node and a
// discovery.Node it is also a program that uses the cluster.
type front struct {
	t *testing.T
	*cluster
	keeper *session.Keeper
	*discoveryhttp.Handler
}

func (f *front) Tier() tiers.Tier { return f.Sessions.Tier() }

func (f *front) NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error) {
	return f.keeper.Open(ctx, timeout)
}

func (f *front) Session(ctx context.Context) (*session.Session, error) {
	return f.keeper.Shared(ctx, 10*time.Second)
}

// inBubble runs f in parallel on fake time, with the contract of an eventual route.
func inBubble(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	_, spec := description(t)
	o := memtier.Options{Mounts: []string{"/services"},
		Contract: tiers.Contract{Tier: "eventual", Ephemeral: true, MinorityWritable: true}}
	clustertest.Run(t, o, func(t *testing.T, c *clustertest.Cluster) {
		f(t, &cluster{Cluster: c, spec: spec})
	})
}

// front starts a process. stop ends it, as at SIGTERM.
func (c *cluster) front(t *testing.T, cfg discoveryhttp.Config) (f *front, stop func()) {
	t.Helper()
	f = &front{t: t, cluster: c}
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

// Close is the handler's: the tree's is another one.
func (f *front) Close() { f.Handler.Close() }

func description(t *testing.T) (*openapi3.T, routers.Router) {
	t.Helper()
	answer := httptest.NewRecorder()
	h, err := discoveryhttp.New(discoveryhttp.Config{Node: new(front), Dir: "/none"})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/v1/openapi.yaml", nil))
	doc, err := openapi3.NewLoader().LoadFromData(answer.Body.Bytes())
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

// ask sends a request, and checks that the answer is one that the description has.
func (f *front) ask(method, path, body string) (code int, text string) {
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
			f.t.Errorf("%s %s is answered with %d, and not described: %v", method, path, w.Code,
				err)
		}
		return w.Code, text
	}
	asked := &openapi3filter.RequestValidationInput{Request: r, PathParams: params, Route: route}
	if err := openapi3filter.ValidateRequest(f.t.Context(), asked); err != nil && w.Code/100 == 2 {
		f.t.Errorf("%s %s %s is answered with %d: %v", method, path, body, w.Code, err)
	}
	answer := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: asked, Status: w.Code, Header: w.Header(),
		Body:    io.NopCloser(bytes.NewReader(w.Body.Bytes())),
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	}
	if err := openapi3filter.ValidateResponse(f.t.Context(), answer); err != nil {
		f.t.Errorf("%s %s %s is answered with %d %s: %v", method, path, body, w.Code, text, err)
	}
	return w.Code, text
}

// wants asks, and checks the status of the answer and what it says.
func (f *front) wants(code int, words, method, path, body string) string {
	f.t.Helper()
	got, text := f.ask(method, path, body)
	if got != code || !strings.Contains(text, words) {
		f.t.Errorf("%s %s %s: %d %s; want %d with %q", method, path, body, got, text, code, words)
	}
	return text
}

// get reads a service.
func (f *front) get(path string) (s discoveryhttp.Service) {
	f.t.Helper()
	text := f.wants(http.StatusOK, "", http.MethodGet, path, "")
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		f.t.Errorf("%v: %s", err, text)
	}
	return s
}

// told is what a service shows: the ids, each with its state if that is not passing.
func told(s *discoveryhttp.Service) string {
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

func pass(d time.Duration) { clustertest.Advance(d) }
