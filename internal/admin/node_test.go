package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
)

// sendConfirmed sends a request such as "POST /v1/restore" to a new handler.
func sendConfirmed(t *testing.T, cfg Config, endpoint, confirm string) *httptest.ResponseRecorder {
	t.Helper()
	if cfg.Status == nil {
		cfg.Status = func() Status { return Status{} }
	}
	h := FakeHandler(t, cfg)
	method, target, _ := strings.Cut(endpoint, " ")
	r := httptest.NewRequestWithContext(t.Context(), method, target, http.NoBody)
	r.Header.Set(confirmHeader, confirm)
	r.Header.Set("Content-Type", "application/octet-stream")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestBackupsAndRestoresRunOnlyOnOpenNodeThatAllowsThem(t *testing.T) {
	for _, c := range []struct {
		endpoint, confirm string
		restores          bool
		disabledStatus    int
	}{
		{"GET /v1/backup", "", false, 501},
		{"GET /commands/snapshot", "", false, 503},
		{"GET /v1/restore", "", true, 501},
		{"POST /v1/restore", "restore", true, 501},
		{"POST /v1/restore/subtree?path=/a", "restore-subtree", true, 501},
		{"POST /commands/restore", "", true, 503},
	} {
		var ran bool
		open := FakeNode{Called: func(string) error { ran = true; return nil }}.Open
		starting := func() (Node, error) { return nil, errors.New("starting") }
		for name, x := range map[string]struct {
			cfg  Config
			want int
		}{
			"other feature disabled": {Config{Node: open, DisableBackup: c.restores, DisableRestore: !c.restores}, 200},
			"disabled":               {Config{Node: open, DisableBackup: !c.restores, DisableRestore: c.restores}, c.disabledStatus},
			"agent":                  {Config{}, c.disabledStatus},
			"starting":               {Config{Node: starting}, 503},
		} {
			ran = false
			w := sendConfirmed(t, x.cfg, c.endpoint, c.confirm)
			if w.Code != x.want || ran != (x.want == 200) {
				t.Errorf("%s: %s = %d %s, and ran = %v, want %d", name, c.endpoint, w.Code, w.Body, ran, x.want)
			}
		}
	}
}

func TestAgentRefusesMemberOperationsBeforeCheckingThem(t *testing.T) {
	for _, endpoint := range []string{"POST /v1/backup/stored", "POST /v1/routes", "POST /v1/restore"} {
		if w := sendConfirmed(t, Config{}, endpoint, ""); w.Code != http.StatusNotImplemented {
			t.Errorf("%s at an agent = %d %s, want 501", endpoint, w.Code, w.Body)
		}
	}
}

func TestInvalidBackupIsBadRequest(t *testing.T) {
	cfg := Config{Node: FakeNode{Called: func(string) error { return coord.ErrBackup }}.Open}
	for endpoint, confirm := range map[string]string{
		"POST /v1/restore": "restore", "POST /v1/restore/subtree?path=/a": "restore-subtree",
		"POST /commands/restore": "",
	} {
		if w := sendConfirmed(t, cfg, endpoint, confirm); w.Code != http.StatusBadRequest {
			t.Errorf("%s = %d %s, want 400", endpoint, w.Code, w.Body)
		}
	}
}

func TestRouteChangeReportsItsTimeAndEmptyLists(t *testing.T) {
	for _, c := range []struct{ role, query, wantSince string }{
		{"voter", "", `"1970-01-01T00:00:01Z"`},
		{RoleAgent, "", `"1970-01-01T00:00:02Z"`},
		{"voter", "&dry=true", "null"},
	} {
		cfg := Config{
			Status: func() Status { return Status{Role: c.role} },
			Node: FakeNode{OnChangeRoutes: func(change coord.RouteChange) (coord.RoutePlan, error) {
				return coord.RoutePlan{Routes: change.Set, Move: new(coord.MovePlan)}, nil
			}}.Open,
			Overview: func(context.Context) (Overview, error) {
				return Overview{Routes: RoutesAnswer{Since: new(time.Unix(2, 0).UTC())}}, nil
			},
		}
		w := sendConfirmed(t, cfg, "POST /v1/routes?set=/a=readonly,max-staleness=2s"+c.query, "routes")
		want := `{"routes":[{"prefix":"/a","tier":"readonly","max_staleness":"2s"}],"since":` + c.wantSince +
			`,"move":{"znodes":0,"ephemerals":0,"sessions":0,"bytes":0,"discarded":0,"obstacles":[],"clients":[],"gaps":[]}}`
		if got := strings.Join(strings.Fields(w.Body.String()), ""); got != want {
			t.Errorf("response of a %s%s = %s, want %s", c.role, c.query, got, want)
		}
	}
}

func TestAgentRoleTakesRoutesAndUpgradeFromOverview(t *testing.T) {
	agent := Config{Status: func() Status { return Status{Role: RoleAgent} }}
	instance := agent
	instance.Overview = func(context.Context) (Overview, error) {
		routes := RoutesAnswer{Routes: []coord.Route{{Prefix: "/a", Tier: coord.TierStrong}}}
		return Overview{Routes: routes, Upgrade: &Upgrade{Level: 7}}, nil
	}
	for endpoint, want := range map[string]string{"GET /v1/routes": `"/a"`, "GET /v1/upgrade": `"level": 7`} {
		if w := sendConfirmed(t, instance, endpoint, ""); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s at an instance = %d %s, want %s", endpoint, w.Code, w.Body, want)
		}
		if w := sendConfirmed(t, agent, endpoint, ""); w.Code != http.StatusNotImplemented {
			t.Errorf("%s at an agent = %d %s, want 501", endpoint, w.Code, w.Body)
		}
	}
}
