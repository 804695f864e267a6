package admin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/divergence"
)

func TestVerifyEndpointValidatesLimitParameter(t *testing.T) {
	s := serve(t, admin.Config{Status: leaderStatus, Node: admin.FakeNode{}.Open})
	for query, want := range map[string]string{
		"": `"total_paths": 100`, "?limit=7": `"total_paths": 7`,
		"?limit=0": "400 invalid", "?limit=10001": "400 invalid", "?limit=x": "400 invalid",
	} {
		code, body := get(t, s, "/v1/verify"+query)
		if got := fmt.Sprint(code, " ", body); !strings.Contains(got, want) {
			t.Errorf("GET /v1/verify%s = %q, want %q", query, got, want)
		}
	}
}

func TestChecksumConflictAppearsInStatusAndMetrics(t *testing.T) {
	status := leaderStatus()
	status.Checksum = &divergence.Status{State: "conflict", Index: 40, Differing: []string{"two"}}
	s := serve(t, admin.Config{Status: func() admin.Status { return status }})
	for _, c := range [][2]string{
		{"/v1/status", "replica conflict: this member differs from two"},
		{"/metrics", "strata_checksum_conflict 1"},
		{"/metrics", "strata_diverged 0"},
		{"/readyz", "ready"},
	} {
		if code, body := get(t, s, c[0]); code != 200 || !strings.Contains(body, c[1]) {
			t.Errorf("GET %s = %d %q, want 200 with %q", c[0], code, body, c[1])
		}
	}
}
