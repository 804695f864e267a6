package httpinput

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

var inputs = map[string]Input{
	"/none":    {},
	"/read":    {Single: "path like", Booleans: "head", Hints: map[string]string{"tag": "use like"}},
	"/change":  {Repeated: "remove", Booleans: "dry"},
	"/upload":  {Body: true, Conditions: true},
	"/probe":   {Unchecked: true},
	"/command": {Command: true},
}

// serve checks r against the input for its path, and echoes the body of an accepted request.
func serve(r *http.Request) *httptest.ResponseRecorder {
	w, in := httptest.NewRecorder(), inputs[r.URL.Path]
	if err := in.Check(r); err != nil {
		httpjson.Error(w, err)
	} else {
		_, _ = io.Copy(w, r.Body)
	}
	return w
}

func TestCheckRefusesIgnoredParametersAndHeaders(t *testing.T) {
	for name, c := range map[string]struct {
		request, header string
		refusal         string // a part of the response, or "" if the request must pass
	}{
		"no input":           {request: "GET /none"},
		"known parameters":   {request: "GET /read?path=/a&like=&head=True"},
		"cache buster":       {request: "GET /none?_=1&_=2"},
		"list":               {request: "POST /change?remove=/a&remove=/b"},
		"equal values":       {request: "GET /read?path=/a&path=/a"},
		"honored condition":  {request: "PUT /upload", header: "If-Match"},
		"condition of a GET": {request: "GET /none", header: "If-None-Match"},
		"conditional HEAD":   {request: "HEAD /none", header: "If-Match"},
		"unchecked":          {request: "POST /probe?dry=1;b", header: "If-Match"},
		"command":            {request: "GET /command?a=1"},

		"unknown":          {request: "GET /read?below=/a", refusal: "are path, like, head"},
		"unknown in HEAD":  {request: "HEAD /none?a=1", refusal: "has no query parameters"},
		"unknown, empty":   {request: "PUT /upload?dry", refusal: `"dry"`},
		"after known ones": {request: "GET /read?like=a&zone=b", refusal: `"zone"`},
		"control bytes":    {request: "GET /read?%1b%0a", refusal: `"\x1b\n"`},
		"hint":             {request: "GET /read?tag=a", refusal: "use like"},
		"different values": {request: "GET /read?path=/a&path=/b", refusal: "different values"},
		"invalid boolean":  {request: "GET /read?head=yes", refusal: "true or false"},
		"bare boolean":     {request: "POST /change?remove=/a&dry", refusal: "true or false"},
		"semicolon":        {request: "POST /change?remove=/a;dry=1", refusal: "invalid query"},
		"invalid escape":   {request: "GET /read?like=%zz", refusal: "invalid query"},
		"If-Match":         {request: "PUT /none", header: "If-Match", refusal: "If-Match"},
		"If-None-Match":    {request: "PUT /none", header: "If-None-Match", refusal: "If-None-Match"},
		"limited command":  {request: "GET /command?Dry_Run=1", refusal: `"Dry_Run"`},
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

func TestCheckRefusesIgnoredBody(t *testing.T) {
	// A reader of an unknown type has no declared length, like a chunked body.
	chunked := func(text string) io.Reader { return io.MultiReader(strings.NewReader(text)) }
	const refusal = "reads no request body"
	for name, c := range map[string]struct {
		target string
		body   io.Reader
		want   string // a part of the response
		status int
	}{
		"form":          {"/change", strings.NewReader("dry=true"), refusal, 400},
		"one byte":      {"/change", strings.NewReader("1"), refusal, 400},
		"chunked form":  {"/change", chunked("dry=true"), refusal, 400},
		"unreadable":    {"/change", iotest.ErrReader(io.ErrClosedPipe), refusal, 400},
		"empty":         {"/change", strings.NewReader(""), "", 200},
		"empty chunked": {"/change", chunked(""), "", 200},
		"backup":        {"/upload", chunked("all of it"), "all of it", 200},
	} {
		t.Run(name, func(t *testing.T) {
			w := serve(httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.target, c.body))
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("POST %s = %d %s, want %d %s", c.target, w.Code, w.Body, c.status, c.want)
			}
		})
	}
}
