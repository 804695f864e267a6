package httpinput

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
)

// serve sends r to guarded handlers that echo the request body.
func serve(r *http.Request) *httptest.ResponseRecorder {
	echo := Guard(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/", echo)
	mux.HandleFunc("GET /v1/services/{service}", echo)
	w := httptest.NewRecorder()
	mux.ServeHTTP(w, r)
	return w
}

func TestGuardChecksParametersAndHeaders(t *testing.T) {
	for name, c := range map[string]struct {
		request, header string
		refusal         string // a part of the response, or "" if the request must pass
	}{
		"no input":           {request: "GET /v1/status"},
		"known parameters":   {request: "GET /v1/tree?path=/a&like=&head=True"},
		"cache buster":       {request: "GET /v1/status?_=1&_=2"},
		"list":               {request: "POST /v1/routes?remove=/a&remove=/b"},
		"equal values":       {request: "GET /v1/tree?path=/a&path=/a"},
		"honored condition":  {request: "DELETE /v1/tree", header: "If-Match"},
		"condition of a GET": {request: "GET /v1/status", header: "If-None-Match"},
		"conditional HEAD":   {request: "HEAD /v1/status", header: "If-Match"},
		"unknown endpoint":   {request: "GET /v1/future?a=1"},

		"unknown":          {request: "GET /v1/tree/find?path=/a", refusal: "are below, like, values"},
		"unknown in HEAD":  {request: "HEAD /v1/status?a=1", refusal: "has no query parameters"},
		"unknown, empty":   {request: "PUT /v1/config/value?dry", refusal: `"dry"`},
		"after known ones": {request: "GET /v1/locks?like=a&zone=b", refusal: `"zone"`},
		"control bytes":    {request: "GET /v1/locks?%1b%0a", refusal: `"\x1b\n"`},
		"version":          {request: "GET /v1/services/api?version=2", refusal: "meta=version="},
		"tag":              {request: "GET /v1/http_sd?tag=a", refusal: "meta=KEY=VALUE"},
		"passing":          {request: "GET /v1/services/api?passing", refusal: `"ready"`},
		"cas":              {request: "PUT /v1/config/value?cas=1", refusal: "seen=VERSION"},
		"subtree":          {request: "POST /v1/restore?path=/a", refusal: "/v1/restore/subtree"},
		"different values": {request: "GET /v1/tree?path=/a&path=/b", refusal: "different values"},
		"invalid boolean":  {request: "GET /v1/backup?stale=yes", refusal: "true or false"},
		"bare boolean":     {request: "POST /v1/routes?remove=/a&dry", refusal: "true or false"},
		"semicolon":        {request: "POST /v1/routes?remove=/a;dry=1", refusal: "invalid query"},
		"invalid escape":   {request: "GET /v1/locks?like=%zz", refusal: "invalid query"},
		"If-Match":         {request: "PUT /v1/limits", header: "If-Match", refusal: "If-Match"},
		"If-None-Match":    {request: "PUT /v1/limits", header: "If-None-Match", refusal: "If-None-Match"},
	} {
		t.Run(name, func(t *testing.T) {
			method, target, _ := strings.Cut(c.request, " ")
			r := httptest.NewRequestWithContext(t.Context(), method, target, nil)
			if c.header != "" {
				r.Header.Set(c.header, "*")
			}
			want := http.StatusOK
			if c.refusal != "" {
				want = http.StatusBadRequest
			}
			if w := serve(r); w.Code != want || !strings.Contains(w.Body.String(), c.refusal) {
				t.Errorf("%s = %d %s, want %d %s", c.request, w.Code, w.Body, want, c.refusal)
			}
		})
	}
}

func TestGuardChecksBody(t *testing.T) {
	// A reader of an unknown type has no declared length, like a chunked body.
	chunked := func(text string) io.Reader { return io.MultiReader(strings.NewReader(text)) }
	const refusal = "reads no request body"
	for name, c := range map[string]struct {
		target string
		body   io.Reader
		want   string // a part of the response
		status int
	}{
		"form":          {"/v1/routes", strings.NewReader("dry=true"), refusal, 400},
		"one byte":      {"/v1/routes", strings.NewReader("1"), refusal, 400},
		"chunked form":  {"/v1/routes", chunked("dry=true"), refusal, 400},
		"unreadable":    {"/v1/routes", iotest.ErrReader(io.ErrClosedPipe), refusal, 400},
		"empty":         {"/v1/routes", strings.NewReader(""), "", 200},
		"empty chunked": {"/v1/routes", chunked(""), "", 200},
		"backup":        {"/v1/restore", chunked("all of it"), "all of it", 200},
	} {
		t.Run(name, func(t *testing.T) {
			w := serve(httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.target, c.body))
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("POST %s = %d %s, want %d %s", c.target, w.Code, w.Body, c.status, c.want)
			}
		})
	}
}
