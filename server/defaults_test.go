package server

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Agents and the server's clients must share one gate, or the member would allow twice the rate.
func TestStartSharesDefaultGateOfMember(t *testing.T) {
	node := openNode(t, memberConfig(t))
	srv := start(t, node, Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
	if srv.api.limits.Gate != defaultGateOf(node) {
		t.Error("the server and the member use different gates")
	}
	if err := limits.Set(t.Context(), node, limits.Limit{Tag: "report", Rate: 5}); err != nil {
		t.Fatal(err)
	}
	await(t, "http://"+srv.Addrs().Admin.String()+"/v1/limits", "^200.*report")
}

func TestRoleAutoKeepsHTTPRegistrationsAcrossRestart(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	cfg := memberConfig(t)
	cfg.Role, cfg.Voters = coord.Auto, 1
	const instance = "10.0.0.5:9090"
	node := openNode(t, cfg)
	srv := start(t, node, Config{AdminListen: "127.0.0.1:0"})
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPut,
		"http://"+srv.Addrs().Admin.String()+"/v1/services/api/"+instance,
		strings.NewReader(`{"ttl": "10m"}`))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("PUT = %s, want success", resp.Status)
	}
	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	stored, err := filepath.Glob(filepath.Join(cfg.Dir, "registrations", "*.instance"))
	if len(stored) != 1 {
		t.Fatalf("stored registrations = %v, %v, want one", stored, err)
	}

	srv = start(t, openNode(t, cfg), Config{AdminListen: "127.0.0.1:0"})
	await(t, "http://"+srv.Addrs().Admin.String()+"/v1/services/api", "^200.*"+instance)
}
