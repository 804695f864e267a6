package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestLeaveRequiresConfirmationWithMemberName(t *testing.T) {
	var calls []string
	leaveErr := error(nil)
	h := FakeHandler(t, Config{Status: func() Status { return Status{Member: "one"} },
		Left: func() { calls = append(calls, "Left") },
		Node: FakeNode{Called: func(call string) error {
			calls = append(calls, call)
			return leaveErr
		}}.Open})
	post := func(query, confirm string) (int, string) {
		r := httptest.NewRequest(http.MethodPost, "/v1/leave"+query, nil)
		r.Header.Set("Strata-Confirm", confirm)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	for _, confirm := range []string{"", "leave", "leave two", "members"} {
		if code, text := post("", confirm); code != http.StatusBadRequest || !strings.Contains(text,
			"Strata-Confirm: leave one") {
			t.Errorf("POST with confirmation %q = %d %s, want 400 that names the header",
				confirm, code, text)
		}
	}
	if len(calls) != 0 {
		t.Error("Leave was called without confirmation")
	}
	if code, text := post("", "leave one"); code != http.StatusOK || text != "left\n" {
		t.Errorf("confirmed POST = %d %s, want 200", code, text)
	}
	leaveErr = errors.New("it is needed")
	if code, text := post("?force=true", "leave one"); code != http.StatusConflict ||
		text != "it is needed\n" {
		t.Errorf("POST when Leave fails = %d %s, want 409 with the error", code, text)
	}
	if want := []string{"Leave false", "Left", "Leave true"}; !slices.Equal(calls, want) {
		t.Errorf("calls = %q, want %q", calls, want)
	}
	leaveErr = tiers.ErrNewConfigNoQuorum
	if _, text := post("", "leave one"); !strings.Contains(text, "--force") {
		t.Errorf("POST without a quorum = %s, want the remedy", text)
	}
}
