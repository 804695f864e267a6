package admin_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

func leaderStatus() admin.Status {
	stale := int64(250)
	return admin.Status{
		Member: "one", Version: "test", Role: "voter", Address: "127.0.0.1:7400", Ready: true,
		RaftState: "leader", Leader: "one", LeaderAddress: "127.0.0.1:7400",
		Term: 3, CommitIndex: 41, AppliedIndex: 40, Zxid: "0x1c", StalenessMS: &stale,
		Members: []coord.Member{{Name: "one", Address: "127.0.0.1:7400", Role: "voter",
			State: "alive"}, {Name: "two", State: "dead"}, {Name: "three"}},
		Routes: []coord.Route{{Prefix: "/", Tier: "strong"},
			{Prefix: "/config", Tier: "readonly", MaxStaleness: 30 * time.Second}},
		Connections: 5, Agents: 3, Sessions: 6, Watches: 7, Outstanding: 8, Znodes: 9,
		Ephemerals: 4,
		DataBytes:  1000, UptimeMS: 1500,
		EventualKept: []coord.Kept{{Member: "three", Znodes: 2}, {Member: "two", Znodes: 3}},
	}
}

func serve(t *testing.T, cfg admin.Config) *httptest.Server {
	t.Helper()
	return listen(t, admin.FakeHandler(t, cfg))
}

func listen(t *testing.T, h http.Handler) *httptest.Server {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s
}

func get(t *testing.T, s *httptest.Server, path string) (int, string) {
	t.Helper()
	r, err := s.Client().Get(s.URL + path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(b)
}

func TestUnreadyMemberFailsReadyzButPassesHealthz(t *testing.T) {
	var reason error
	s := serve(t, admin.Config{Status: leaderStatus, Ready: func() error { return reason }})
	if code, body := get(t, s, "/readyz"); code != http.StatusOK || body != "ready\n" {
		t.Errorf("/readyz of a ready member = %d %q, want 200", code, body)
	}
	reason = errors.New("no leader: a majority of the 3 voters must reach each other")
	code, body := get(t, s, "/readyz")
	if code != http.StatusServiceUnavailable || !strings.Contains(body, reason.Error()) {
		t.Errorf("/readyz of a member that is not ready = %d %q, want 503 and the reason",
			code, body)
	}
	if code, body := get(t, s, "/healthz"); code != http.StatusOK || body != "ok\n" {
		t.Errorf("/healthz of a member that is not ready = %d %q, want 200", code, body)
	}
	if code, _ := get(t, s, "/nowhere"); code != http.StatusNotFound {
		t.Errorf("GET of an unknown path = %d, want 404", code)
	}
}

func TestDiscoveryReadinessIsIndependentOfOverallReadiness(t *testing.T) {
	reason, discovery := errors.New("no leader"), errors.New("starting")
	s := serve(t, admin.Config{
		Status:    leaderStatus,
		Ready:     func() error { return reason },
		Discovery: func() error { return discovery },
	})
	for _, want := range []struct{ plain, discovery int }{{503, 503}, {503, 200}, {200, 200}} {
		if want.discovery == 200 {
			discovery = nil
		}
		if want.plain == 200 {
			reason = nil
		}
		code, body := get(t, s, "/readyz")
		if code != want.plain || strings.Contains(body,
			"discovery is served") != (want.plain != want.discovery) {
			t.Errorf("/readyz is %d %q, want %d", code, body, want.plain)
		}
		if code, body := get(t, s, "/readyz?for=discovery"); code != want.discovery {
			t.Errorf("/readyz?for=discovery is %d %q, want %d", code, body, want.discovery)
		}
	}
	if code, _ := get(t, s, "/readyz?for=nothing"); code != http.StatusBadRequest {
		t.Errorf("/readyz with an unknown condition = %d, want 400", code)
	}
}

func TestStatusKeepsItsFieldNames(t *testing.T) {
	s := serve(t, admin.Config{Status: leaderStatus})
	_, body := get(t, s, "/v1/status")
	var got map[string]any
	if err := json.Unmarshal([]byte(body), &got); err != nil {
		t.Fatalf("decode the status: %v: %s", err, body)
	}
	want := map[string]any{
		"member": "one", "role": "voter", "ready": true, "read_only": false, "raft_state": "leader",
		"leader": "one", "term": 3.0, "commit_index": 41.0,
		"applied_index": 40.0, "zxid": "0x1c", "staleness_ms": 250.0, "connections": 5.0,
		"sessions": 6.0, "watches": 7.0, "znodes": 9.0,
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s = %v, want %v", k, got[k], v)
		}
	}
	members, _ := got["members"].([]any)
	routes, _ := got["routes"].([]any)
	if len(members) != 3 || len(routes) != 2 {
		t.Fatalf("members = %v, routes = %v, want 3 and 2", members, routes)
	}
	if r := routes[1].(map[string]any); r["prefix"] != "/config" || r["tier"] != "readonly" ||
		r["max_staleness"] != "30s" {
		t.Errorf("routes[1] = %v, want /config, readonly, 30s", r)
	}
}

func TestEmptyStatusHasEmptyListsInsteadOfNull(t *testing.T) {
	s := serve(t, admin.Config{Status: func() admin.Status { return admin.Status{} }})
	_, body := get(t, s, "/v1/status")
	for _, want := range []string{`"members": []`, `"routes": []`, `"staleness_ms": null`} {
		if !strings.Contains(body, want) {
			t.Errorf("the status lacks %s: %s", want, body)
		}
	}
}

func TestMetricsReflectStatus(t *testing.T) {
	s := serve(t, admin.Config{Status: leaderStatus,
		Traffic: func() admin.Traffic { return admin.Traffic{Received: 11, Sent: 12} }})
	code, body := get(t, s, "/metrics")
	if code != http.StatusOK {
		t.Fatalf("GET /metrics = %d %s, want 200", code, body)
	}
	for _, want := range []string{
		"strata_ready 1", "strata_read_only 0", "strata_connections 5", "strata_agents 3",
		"strata_sessions 6",
		"strata_watches 7", "strata_outstanding_requests 8",
		"strata_raft_term 3", "strata_raft_commit_index 41", "strata_raft_applied_index 40",
		"strata_raft_has_leader 1",
		`strata_raft_state{state="leader"} 1`, `strata_raft_state{state="follower"} 0`,
		"strata_znodes 9", "strata_eventual_kept 5",
		`strata_members{state="alive"} 1`, `strata_members{state="dead"} 1`,
		`strata_members{state="suspect"} 0`,
		"strata_staleness_seconds 0.25", "strata_uptime_seconds 1.5", "strata_requests_total 11",
		"strata_responses_total 12",
		`strata_info{member="one",role="voter",version="test"} 1`,
		"# TYPE strata_requests_total counter", "go_goroutines",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no line %q in the scrape", want)
		}
	}
	if strings.Contains(body, "strata_ready 0") {
		t.Error("the scrape has both values of strata_ready, want only 1")
	}
}

func TestStalenessMetricIsOmittedWhileUnknown(t *testing.T) {
	s := serve(t, admin.Config{Ready: func() error { return errors.New("starting") }})
	if _, body := get(t, s, "/metrics"); strings.Contains(body, "\nstrata_staleness_seconds") ||
		!strings.Contains(body, "strata_ready 0") {
		t.Errorf("want strata_ready 0 and no staleness, got:\n%s", body)
	}
}

// If an agent exported member metrics with zero values, it would trigger the alerts for members.
func TestAgentOmitsMemberMetricsAndEndpoints(t *testing.T) {
	s := serve(t, admin.Config{Status: func() admin.Status {
		return admin.Status{Member: "one", Role: admin.RoleAgent, Ready: true, Connections: 5}
	}})
	_, body := get(t, s, "/metrics")
	for want, exported := range map[string]bool{
		"strata_ready 1": true, "strata_connections 5": true, "strata_requests_total": true,
		`role="agent"`: true, "strata_raft": false, "strata_members": false, "strata_znodes": false,
		"strata_read_only": false,
	} {
		if strings.Contains(body, want) != exported {
			t.Errorf("scrape contains %q = %v, want %v", want, !exported, exported)
		}
	}
	for _, path := range []string{"/v1/members", "/v1/routes", "/v1/backup", "/v1/outcome"} {
		if code, body := get(t, s, path); code != http.StatusNotImplemented ||
			!strings.Contains(body, "send the request to a member") {
			t.Errorf("GET %s = %d %s, want 501 with advice to use a member", path, code, body)
		}
	}
}

// One process may run several members, whose metrics must not collide.
func TestHandlerCanBeCreatedTwice(t *testing.T) {
	for range 2 {
		admin.FakeHandler(t, admin.Config{})
	}
}
