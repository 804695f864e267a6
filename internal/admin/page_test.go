package admin_test

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/admin/httpapi"
)

func TestConsoleIsServedToBrowsersWithStrictCSP(t *testing.T) {
	s := serve(t, admin.Config{Status: leaderStatus, Access: &admin.Access{}})
	for _, x := range []struct {
		path, accept, host string
		code               int
		has                string
	}{
		{"/", "text/html,*/*", "localhost:8080", http.StatusOK, "<title>Strata"},
		{"/", "*/*", "localhost:8080", http.StatusOK, "/v1/status"},
		{"/page/style.css", "*/*", "localhost:8080", http.StatusOK, ":root"},
		{"/page/script.js", "*/*", "localhost:8080", http.StatusOK, "addEventListener"},
		{"/page/preact.LICENSE", "*/*", "localhost:8080", http.StatusOK, "MIT"},
		{"/page/", "*/*", "localhost:8080", http.StatusNotFound, ""},
		{"/page/none.js", "*/*", "localhost:8080", http.StatusNotFound, ""},
		{"/page/..%2Fpage.go", "*/*", "localhost:8080", http.StatusBadRequest, ""},
		{"/", "text/html", "evil.example", http.StatusForbidden, ""},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+x.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = x.host
		r.Header.Set("Accept", x.accept)
		a, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(a.Body)
		if a.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if a.StatusCode != x.code || !strings.Contains(string(body), x.has) {
			t.Errorf("GET %s, Accept %s, Host %s = %d %.80s, want %d with %q",
				x.path, x.accept, x.host, a.StatusCode, body, x.code, x.has)
		}
		policy := a.Header.Get("Content-Security-Policy")
		if a.StatusCode == http.StatusOK && x.has != "/v1/status" &&
			(!strings.HasPrefix(policy, "default-src 'none'") ||
				!strings.Contains(policy, "frame-ancestors 'none'")) {
			t.Errorf("%s: headers = %v, want a CSP that denies loading and framing by default",
				x.path, a.Header)
		}
	}
}

func TestConsoleActionsAreAuthorizedAndAudited(t *testing.T) {
	var log bytes.Buffer
	echoUser := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.WriteString(w, "by "+httpapi.CallerOf(r).Name); err != nil {
			t.Error(err)
		}
	})
	token := func(name string) string { return name + strings.Repeat("x", 16) }
	s := listen(t, admin.FakeHandlerWith(t, admin.Config{Status: leaderStatus,
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Access: &admin.Access{Users: func() []admin.User {
			return []admin.User{{Name: "ann", Role: admin.Changes, Token: token("ann")},
				{Name: "bob", Role: admin.BacksUp, Token: token("bob")},
				{Name: "app", Role: admin.Registers, Token: token("app")}}
		}}}, echoUser))
	for _, x := range []struct {
		user, method, path, origin string
		code                       int
		has                        string
	}{
		{"ann", "GET", "/v1/access", "", 200, `"role": "change"`},
		{"bob", "GET", "/v1/access", "", 200, `"signed_in": true`},
		{"eve", "GET", "/v1/access", "", 401, "no user has this token"},
		{"app", "GET", "/v1/locks", "", 200, "by app"},
		{"bob", "GET", "/v1/tree/find", "", 200, "by bob"},
		{"app", "GET", "/v1/tree/find", "", 403, "backup"},
		{"bob", "DELETE", "/v1/tree?path=/x", "", 403, "write"},
		{"ann", "DELETE", "/v1/tree?path=/x", "", 200, "by ann"},
		{"ann", "DELETE", "/v1/tree?path=/x", "https://evil.example", 403, "another site"},
		{"app", "PUT", "/v1/services/api/a", "", 200, "by app"},
		{"app", "PUT", "/v1/services/api/a/drain", "", 403, "change"},
		{"app", "PUT", "/v1/services/api/-/policy", "", 403, "change"},
		{"app", "DELETE", "/v1/services/api", "", 403, "change"},
		{"ann", "PUT", "/v1/services/api/a/drain", "", 200, "by ann"},
	} {
		r, err := http.NewRequestWithContext(t.Context(), x.method, s.URL+x.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token(x.user))
		if x.origin != "" {
			r.Header.Set("Origin", x.origin)
		}
		a, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(a.Body)
		if a.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if a.StatusCode != x.code || !strings.Contains(string(body), x.has) {
			t.Errorf("%s %s as %s = %d %s, want %d with %q",
				x.method, x.path, x.user, a.StatusCode, body, x.code, x.has)
		}
	}
	if text := log.String(); !strings.Contains(text, "who=ann from=127.0.0.1:") ||
		!strings.Contains(text, `what="DELETE /v1/tree?path=/x" status=200`) {
		t.Errorf("audit log = %s, want ann's deletion", text)
	}
}
