package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestUpgradeCommandChecksMembersAndNeedsConfirmation(t *testing.T) {
	var status admin.Status // changed only between requests
	raised := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/status":
			if err := json.NewEncoder(w).Encode(&status); err != nil {
				t.Error(err)
			}
		case r.URL.Path == "/v1/upgrade" && r.Method == http.MethodPost &&
			r.Header.Get("Strata-Confirm") == "upgrade":
			raised++
		default:
			http.Error(w, r.URL.Path, http.StatusBadRequest)
		}
	}))
	defer s.Close()
	upgrade := func(args ...string) []string {
		return append([]string{"upgrade", "--admin", s.URL},
			args...)
	}

	status = admin.Status{Member: "one"}
	expectFailure(t, []string{"feature level is unknown", "retry"}, upgrade("--yes")...)
	status.Upgrade = &admin.Upgrade{Level: 7, Newest: 8, Waits: []string{"two runs version 0.11.0"}}
	expectFailure(t, []string{"two runs version 0.11.0", "cannot raise"}, upgrade("--yes")...)
	status.Upgrade.Waits = nil
	expectFailure(t, []string{"prevents downgrades", "--yes"}, upgrade()...)
	if raised != 0 {
		t.Fatal("the feature level was raised without --yes")
	}
	if code, stdout, stderr := runStrata(upgrade("--yes")...); code != 0 || raised != 1 ||
		!strings.Contains(stdout, "raised to level 8\n") {
		t.Errorf("upgrade --yes: exit %d after %d requests, want 0 after 1: %s%s",
			code, raised, stdout, stderr)
	}
	status.Upgrade.Level = 8
	if code, stdout, stderr := runStrata(upgrade("--yes")...); code != 0 || raised != 1 ||
		!strings.Contains(stdout, "level 8, the highest") {
		t.Errorf("upgrade at the highest level: exit %d after %d requests, want 0 after 1: %s%s",
			code, raised, stdout, stderr)
	}
}
