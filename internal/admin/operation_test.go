package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// An upgrade, finalize, leave or member change needs both a node and the matching
// Strata-Confirm header.
func TestOperationsRunOnlyIfEnabledAndConfirmed(t *testing.T) {
	var ran string
	var result error
	disabled := Config{Status: func() Status { return Status{Member: "one"} }}
	enabled, starting := disabled, disabled
	enabled.Left = func() {}
	enabled.Node = FakeNode{Called: func(call string) error {
		ran = call
		return result
	}}.Open
	starting.Node = func() (Node, error) { return nil, errors.New("starting") }
	for _, op := range []struct{ url, confirm, call, done string }{
		{"/v1/upgrade", "upgrade", "Upgrade", "done"},
		{"/v1/finalize", "finalize", "FinalizeMigration", "done"},
		{"/v1/leave", "leave one", "Leave false", "left"},
		{"/v1/members/two?change=remove&force=true", "members", "ChangeMember two remove true", "done"},
	} {
		for _, c := range []struct {
			cfg                Config
			confirm            string
			result             error
			wantCode           int
			wantCall, wantText string
		}{
			{enabled, op.confirm, nil, http.StatusOK, op.call, op.done},
			{enabled, op.confirm, errors.New("no quorum"), http.StatusConflict, op.call, "no quorum"},
			{enabled, "", nil, http.StatusBadRequest, "", "Strata-Confirm: " + op.confirm},
			{enabled, "leave two", nil, http.StatusBadRequest, "", "Strata-Confirm: " + op.confirm},
			{starting, op.confirm, nil, http.StatusConflict, "", "starting"},
			{disabled, op.confirm, nil, http.StatusNotImplemented, "", ""},
		} {
			h := FakeHandler(t, c.cfg)
			ran, result = "", c.result
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, op.url, nil)
			r.Header.Set(confirmHeader, c.confirm)
			h.ServeHTTP(w, r)
			if w.Code != c.wantCode || ran != c.wantCall ||
				!strings.Contains(w.Body.String(), c.wantText) {
				t.Errorf("POST %s confirmed with %q = %d %q and ran %q, want %d %q and %q",
					op.url, c.confirm, w.Code, w.Body, ran, c.wantCode, c.wantText, c.wantCall)
			}
		}
	}
}
