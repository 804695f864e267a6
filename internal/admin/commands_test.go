package admin

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
)

type raw string

func (r raw) MarshalJSON() ([]byte, error) { return []byte(r), nil }

func TestCommandsUseZooKeeperJSONFormat(t *testing.T) {
	cfg := Config{
		Status: func() Status { return Status{} },
		Command: func(name string, arg func(string) string) (json.Marshaler, error) {
			switch name {
			case "set_trace_mask":
				return raw(`{"tracemask":` + arg("traceMask") + `}`), nil
			case "leader":
				return nil, errors.New("server is not initialized")
			case "dump":
				return raw(`{"b":{"5":[1,2]},"a\" : x":"q: \": z"}`), nil
			}
			return raw("null"), nil
		},
	}
	h := FakeHandler(t, cfg)
	for _, c := range []struct{ path, want string }{
		{"ruok", "{\n  \"command\" : \"ruok\",\n  \"error\" : null\n}"},
		{"stmk?traceMask=7", "{\n  \"tracemask\" : 7,\n  \"command\" : \"set_trace_mask\",\n" +
			"  \"error\" : null\n}"},
		{"lead", "{\n  \"command\" : \"leader\",\n  \"error\" : \"server is not initialized\"\n}"},
		{"dump", "{\n  \"b\" : {\n    \"5\" : [\n      1,\n      2\n    ]\n  },\n" +
			"  \"a\\\" : x\" : \"q: \\\": z\",\n  \"command\" : \"dump\",\n  \"error\" : null\n}"},
		{"nosuch", "{\n  \"command\" : \"nosuch\",\n  \"error\" : \"Unknown command: nosuch\"\n}"},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/commands/"+c.path, nil))
		body, err := io.ReadAll(w.Result().Body)
		if err != nil {
			t.Fatal(err)
		}
		if w.Code != http.StatusOK || w.Header().Get("Content-Type") != "application/json" ||
			string(body) != c.want {
			t.Errorf("GET %s = %d %s\n%s\nwant\n%s", c.path, w.Code, w.Header(), body, c.want)
		}
		if !json.Valid(body) {
			t.Errorf("GET %s returned invalid JSON", c.path)
		}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/commands", nil))
	list := w.Body.String()
	for names := range commands {
		name, _, _ := strings.Cut(names, " ")
		if !strings.Contains(list, `<a href="/commands/`+name+`">`+name+"</a>\n<br/>\n") {
			t.Errorf("the list lacks %s: %s", name, list)
		}
	}
}

// The requests are those in ZooKeeper's admin guide.
func TestSnapshotAndRestoreCommandsStreamBackups(t *testing.T) {
	var restored string
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{} },
		Command: func(string, func(string) string) (json.Marshaler, error) {
			return nil, errors.New("not so")
		},
		Node: FakeNode{
			OnBackup: func(w io.Writer, stale bool) error {
				_, err := io.WriteString(w, "the tree")
				return err
			},
			OnRestore: func(backup io.Reader) (coord.Restored, error) {
				b, err := io.ReadAll(backup)
				if restored = string(b); restored == "torn" {
					err = errors.New("not a valid Strata backup")
				}
				return coord.Restored{Zxid: 0x1f}, err
			},
		}.Open,
	})
	const stream = "application/octet-stream"
	for _, c := range []struct {
		method, path, kind, body string
		code                     int
		want                     string
	}{
		{http.MethodGet, "snapshot?streaming=true", "", "", 200, "the tree"},
		{http.MethodGet, "snap", "", "", 200, "the tree"},
		{http.MethodGet, "snapshot?streaming=false", "", "", 200, `"error" : "not so"`},
		{http.MethodGet, "restore", "", "", 200, `"error" : "not so"`},
		{http.MethodPost, "restore", stream, "the tree", 200, "{\n  \"last_zxid\" : 31,\n" +
			"  \"command\" : \"restore\",\n  \"error\" : null\n}"},
		{http.MethodPost, "rest", stream, "torn", 503, "not a valid Strata backup"},
		{http.MethodPost, "restore", "text/plain", "from a web page", 400, stream},
	} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(c.method, "/commands/"+c.path, strings.NewReader(c.body))
		r.Header.Set("Content-Type", c.kind)
		h.ServeHTTP(w, r)
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s = %d %s, want %d with %q",
				c.method, c.path, w.Code, w.Body, c.code, c.want)
		}
	}
	if restored != "torn" {
		t.Errorf(`last restored body = %q, want "torn"`, restored)
	}
}
