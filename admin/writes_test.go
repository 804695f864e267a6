package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// sendWrite sends a request to an endpoint like "PUT /v1/limits". The extra is a query, or a
// header with a colon.
func sendWrite(t *testing.T, h http.Handler, endpoint, extra string) *httptest.ResponseRecorder {
	t.Helper()
	method, target, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(endpoint, "x"), " ")
	r := httptest.NewRequestWithContext(t.Context(), method, target, http.NoBody)
	if name, value, isHeader := strings.Cut(extra, ":"); isHeader {
		r.Header.Set(name, value)
	} else {
		r.URL.RawQuery = extra
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// bareHandler returns a handler without callbacks, in which a request that reaches its endpoint
// usually gets status 501.
func bareHandler(t *testing.T) http.Handler {
	t.Helper()
	h, err := Handler(Config{Status: func() Status { return Status{} }})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// allWrites returns the writes in Paths and in both OpenAPI documents.
func allWrites(t *testing.T) []string {
	t.Helper()
	all := []string{"POST /commands/restore", "GET /commands/stat_reset", "POST /commands/stmk"}
	for _, p := range Paths() {
		switch method, _, hasMethod := strings.Cut(p.Pattern, " "); {
		case method == http.MethodGet, method == http.MethodOptions, p.Pattern == "/commands/{name}":
		case hasMethod:
			all = append(all, p.Pattern)
		default:
			all = append(all, "PUT "+p.Pattern, "POST "+p.Pattern, "DELETE "+p.Pattern)
		}
	}
	for _, dir := range []string{"config/confighttp", "discovery/discoveryhttp"} {
		doc, err := openapi3.NewLoader().LoadFromFile("../coord/" + dir + "/openapi.yaml")
		if err != nil {
			t.Fatal(err)
		}
		for path, item := range doc.Paths.Map() {
			for method := range item.Operations() {
				if method != http.MethodGet {
					all = append(all, method+" "+path)
				}
			}
		}
	}
	return all
}

func TestEveryWriteHonorsOrRefusesRestrictions(t *testing.T) {
	// The tests of these endpoints show that they honor the restriction, or refuse it themselves.
	restores := []string{"POST /v1/restore", "POST /v1/restore/subtree", "POST /commands/restore"}
	values := []string{"PUT /v1/config/value", "PUT /v1/config/rollback"}
	dry := append([]string{"POST /v1/routes"}, restores...)
	ifMatch := append([]string{"DELETE /v1/tree"}, values...)
	handledBy := map[string][]string{
		"dry=true": dry, "dry=True": dry, "dry-run=1": restores, "seen=0": values,
		`If-Match:"1"`: ifMatch, "If-Match:": ifMatch,
		"dry=yes": nil, "dry=false&dry=true": nil, "seen=&seen=1": nil,
		"dry=%zz": nil, "a=1;dry-run=true": nil, "seen=1;a=1": nil,
	}
	h := bareHandler(t)
	for _, endpoint := range allWrites(t) {
		method, _, _ := strings.Cut(endpoint, " ")
		refused := func(extra string) bool {
			w := sendWrite(t, h, endpoint, extra)
			return w.Code == http.StatusBadRequest && strings.HasPrefix(w.Body.String(), method+" /")
		}
		for extra, handlers := range handledBy {
			if got, want := refused(extra), !slices.Contains(handlers, endpoint); got != want {
				t.Errorf("%s with %s: refused = %v, want %v", endpoint, extra, got, want)
			}
		}
		for _, extra := range []string{"", "dry=False&dry-run=0", "dry=&dry-run&seen=", "a=%zz&stale=x"} {
			if refused(extra) {
				t.Errorf("%s with %q is refused, want it to reach its handler", endpoint, extra)
			}
		}
	}
}

func TestReadsIgnoreRestrictions(t *testing.T) {
	h := bareHandler(t)
	for _, endpoint := range []string{"GET /v1/routes", "GET /v1/config/value", "HEAD /v1/tree",
		"GET /v1/backup", "OPTIONS /healthz", "POST /commands/ruok"} {
		want := sendWrite(t, h, endpoint, "").Code
		for _, extra := range []string{"dry=yes&seen=1", "If-Match:*"} {
			if got := sendWrite(t, h, endpoint, extra).Code; got != want {
				t.Errorf("%s with %s = %d, want %d", endpoint, extra, got, want)
			}
		}
	}
}

func TestWritesRefuseInvalidBooleans(t *testing.T) {
	h := bareHandler(t)
	for endpoint, names := range map[string]string{
		"POST /v1/routes": "dry hide move discard-hidden", "POST /v1/prepare-stop": "demote",
		"POST /v1/leave": "force", "POST /v1/members/m": "force", "DELETE /v1/tree": "below",
		"DELETE /v1/sessions/1": "wait", "PUT /v1/services/a/b/drain": "force",
	} {
		for name := range strings.FieldsSeq(names) {
			for text, want := range map[string]int{"yes": 400, "True": 501, "0": 501, "": 501} {
				if got := sendWrite(t, h, endpoint, name+"="+text).Code; got != want {
					t.Errorf("%s?%s=%s = %d, want %d", endpoint, name, text, got, want)
				}
			}
		}
	}
}

func TestRouteChangeAcceptsPythonBooleans(t *testing.T) {
	var got RouteChange
	h, err := Handler(Config{
		Status: func() Status { return Status{} },
		ChangeRoutes: func(_ context.Context, c RouteChange) (RoutesAnswer, error) {
			got = c
			return RoutesAnswer{}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	sendWrite(t, h, "POST /v1/routes", "remove=/a&dry=True&hide=True&move=1&discard-hidden=T")
	if !got.Dry || !got.Hide || !got.Move || !got.DiscardHidden {
		t.Errorf("change = %+v, want all booleans true", got)
	}
}
