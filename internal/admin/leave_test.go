package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLeaveRequiresConfirmationWithMemberName(t *testing.T) {
	var calls []bool
	leaveErr := error(nil)
	h, err := Handler(Config{Status: func() Status { return Status{Member: "one"} },
		Leave: func(_ context.Context, force bool) error {
			calls = append(calls, force)
			return leaveErr
		}})
	if err != nil {
		t.Fatal(err)
	}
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
	if len(calls) != 2 || calls[0] || !calls[1] {
		t.Errorf("force arguments = %v, want [false true]", calls)
	}
}
