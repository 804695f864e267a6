package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPrepareStopDemotesOnlyOnRequest(t *testing.T) {
	var demotes bool
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{} },
		Node: FakeNode{Called: func(call string) error {
			demotes = call == "PrepareStop true"
			return nil
		}}.Open,
	})
	for query, want := range map[string]bool{"": false, "?demote=true": true} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodPost, "/v1/prepare-stop"+query, nil)
		r.Header.Set(confirmHeader, "prepare-stop")
		h.ServeHTTP(w, r)
		if w.Code != http.StatusOK || demotes != want {
			t.Errorf("query %q: status %d and demotion %v, want 200 and %v", query, w.Code, demotes, want)
		}
	}
}

func TestStatusAndMetricsReportPlannedStops(t *testing.T) {
	h := FakeHandler(t, Config{Status: func() Status {
		return Status{StopDelay: "member a is unavailable", Demoted: []string{"c"}}
	}})
	for _, x := range [][2]string{
		{"/v1/status", "waiting to keep the quorum: member a is unavailable"},
		{"/v1/status", "member c is demoted"},
		{"/metrics", `strata_stop_delayed{reason="member a is unavailable"} 1`},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, x[0], nil))
		if !strings.Contains(w.Body.String(), x[1]) {
			t.Errorf("GET %s = %s, want %q", x[0], w.Body, x[1])
		}
	}
}
