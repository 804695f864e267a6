package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestEndSessionValidatesRequestAndMapsErrors(t *testing.T) {
	var call string
	failures := map[tiers.SessionID]error{
		1: tiers.ErrSessionExpired, 2: tiers.ErrContract, 3: tiers.ErrUnavailable,
	}
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{} },
		Node: FakeNode{OnEndSession: func(id tiers.SessionID, wait bool) error {
			call = fmt.Sprint(id, " ", wait)
			return failures[id]
		}}.Open,
		Access: &Access{Users: func() []User {
			return []User{{Name: "a", Token: "a", Role: Changes}, {Name: "b", Token: "b", Role: BacksUp}}
		}},
	})
	for _, test := range []struct {
		target, token, confirm string
		status                 int
		call                   string
	}{
		{"0x1F?wait=true", "a", "end-session", 200, "0x1f true"},
		{"0x1f?wait=True", "a", "end-session", 200, "0x1f true"},
		{"1f", "a", "end-session", 200, "0x1f false"},
		{"31", "a", "end-session", 200, "0x1f false"},
		{"-1", "a", "end-session", 200, "0xffffffffffffffff false"},
		{"0xffffffffffffffff", "a", "end-session", 200, "0xffffffffffffffff false"},
		{"0x1", "a", "end-session", 410, "0x1 false"},
		{"0x2", "a", "end-session", 409, "0x2 false"},
		{"0x3", "a", "end-session", 503, "0x3 false"},
		{"0x1f", "b", "end-session", 403, ""},
		{"0x1f", "a", "", 400, ""},
		{"0x1f?wait=1s", "a", "end-session", 400, ""},
		{"0", "a", "end-session", 400, ""},
		{"0x", "a", "end-session", 400, ""},
		{"99999999999999999999", "a", "end-session", 400, ""},
	} {
		call = ""
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodDelete, "https://localhost/v1/sessions/"+test.target, nil)
		r.Header.Set("Authorization", "Bearer "+test.token)
		r.Header.Set(confirmHeader, test.confirm)
		h.ServeHTTP(w, r)
		if w.Code != test.status || call != test.call {
			t.Errorf("%+v: status %d and call %q", test, w.Code, call)
		}
	}
}
