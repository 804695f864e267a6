package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestUpgradeRequiresConfirmation(t *testing.T) {
	calls, upgradeErr := 0, error(nil)
	h := FakeHandler(t, Config{Status: func() Status { return Status{Member: "one"} },
		Node: FakeNode{Called: func(string) error {
			calls++
			return upgradeErr
		}}.Open})
	post := func(confirm string, code int) {
		t.Helper()
		r := httptest.NewRequest(http.MethodPost, "/v1/upgrade", nil)
		r.Header.Set("Strata-Confirm", confirm)
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != code {
			t.Errorf("POST with confirmation %q = %d %s, want %d", confirm, w.Code, w.Body, code)
		}
	}
	post("", http.StatusBadRequest)
	post("members", http.StatusBadRequest)
	post("upgrade", http.StatusOK)
	upgradeErr = errors.New("two can't follow yet")
	post("upgrade", http.StatusConflict)
	if calls != 2 {
		t.Errorf("Upgrade was called %d times, want 2", calls)
	}
}
