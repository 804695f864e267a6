package admin_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api"
)

func TestRestoreRequestsNeverIgnoreSubtreeParameters(t *testing.T) {
	const full, subtree = "restore", "restore-subtree"
	for _, c := range []struct {
		target, confirm string
		want            api.SubtreeOptions // zero if the request must be rejected
	}{
		{"/v1/restore/subtree?path=/a", subtree, api.SubtreeOptions{Path: "/a"}},
		{"/v1/restore/subtree?path=/a&dry-run=true", "", api.SubtreeOptions{Path: "/a", DryRun: true}},
		{"/v1/restore/subtree?path=/a&overwrite=true&dry-run=false", subtree,
			api.SubtreeOptions{Path: "/a", Overwrite: true}},
		{target: "/v1/restore/subtree?path=/a"},
		{target: "/v1/restore/subtree?path=/a", confirm: full},
		{target: "/v1/restore/subtree?path=", confirm: subtree},
		{target: "/v1/restore/subtree?path=/a&path=/b", confirm: subtree},
		{target: "/v1/restore/subtree?path=/a&dry=true", confirm: subtree},
		{target: "/v1/restore/subtree?path=/a&dry-run", confirm: subtree},
		{target: "/v1/restore/subtree?path=/a&dry-run=true;", confirm: subtree},
		{target: "/v1/restore", confirm: subtree},
		{target: "/v1/restore?path=/a", confirm: full},
		{target: "/v1/restore?path=", confirm: full},
		{target: "/v1/restore?path=%zz", confirm: full},
		{target: "/v1/restore?dry-run=true", confirm: full},
		{target: "/v1/restore?dry_run", confirm: full},
		{target: "/v1/restore?dry=true", confirm: full},
		{target: "/commands/restore?path=/a"},
	} {
		var got api.SubtreeOptions
		var log strings.Builder
		h := admin.FakeHandler(t, admin.Config{
			Status: leaderStatus, Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Node: admin.FakeNode{
				Called: func(call string) error {
					t.Errorf("POST %s called %s, want no restore of the whole tree", c.target, call)
					return nil
				},
				OnRestoreSubtree: func(o api.SubtreeOptions) error {
					got = o
					return nil
				},
			}.Open,
		})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost"+c.target, http.NoBody)
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("Strata-Confirm", c.confirm)
		r.Header.Set("Content-Type", "application/octet-stream")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		accepted := c.want.Path != ""
		if got != c.want || !accepted && w.Code != http.StatusBadRequest {
			t.Errorf("POST %s = %d with %+v, want %+v", c.target, w.Code, got, c.want)
		}
		if audited := strings.Contains(log.String(), "audit: subtree restore finished"); audited != accepted {
			t.Errorf("log of POST %s = %q, want audited = %v", c.target, &log, accepted)
		}
	}
}
