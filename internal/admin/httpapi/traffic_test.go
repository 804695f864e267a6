package httpapi

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/traffic"
)

func TestRequestStreamFiltersByTagAndIdentity(t *testing.T) {
	s := NewTraffic(0, slog.New(slog.DiscardHandler))
	server := httptest.NewServer(http.HandlerFunc(s.ServeRequests))
	defer server.Close()
	for query, want := range map[string]api.RequestRecord{
		"tag=shop":            {Path: "/a", Tag: "shop", Error: "NoNode"},
		"identity=digest:bob": {Path: "/b"},
	} {
		resp, err := http.Get(server.URL + "/v1/traffic/requests?" + query)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []traffic.Request{
			{Path: "/c", Tag: "other"}, {Path: "/a", Tag: "shop", Error: "NoNode"},
			{Path: "/b", Identity: "digest:bob"},
		} {
			s.Sink.Record(&r)
		}
		var got api.RequestRecord
		err = json.NewDecoder(resp.Body).Decode(&got)
		resp.Body.Close()
		if err != nil || got.Path != want.Path || got.Tag != want.Tag || got.Error != want.Error {
			t.Errorf("first request for %s = %+v, %v, want %+v", query, got, err, want)
		}
	}
}

func TestSettingLimitFailsBeforeStart(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	var limits Limits
	limits.Init(NewTraffic(0, log), 32, log)
	w := httptest.NewRecorder()
	limits.ServeChange(w, httptest.NewRequest(http.MethodPut, "/v1/limits?tag=x&rate=1", http.NoBody))
	const want = "not connected to the cluster yet"
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), want) {
		t.Errorf("PUT /v1/limits = %d %q, want 503 with %q", w.Code, w.Body, want)
	}
}

func TestEmptySelectorIsRefusedWhenChangingLimit(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	var limits Limits
	limits.Init(NewTraffic(0, log), 32, log)
	expect := func(method, query string, want int) {
		t.Helper()
		w := httptest.NewRecorder()
		limits.ServeChange(w, httptest.NewRequest(method, "/v1/limits?rate=1&"+query, http.NoBody))
		if w.Code != want {
			t.Errorf("%s with %s = %d %q, want %d", method, query, w.Code, w.Body, want)
		}
	}
	const accepted = http.StatusServiceUnavailable // there is no cluster
	for _, selector := range []string{"client", "session", "identity", "tag", "path"} {
		expect(http.MethodPut, "op=write&"+selector+"=", http.StatusBadRequest)
		expect(http.MethodDelete, "op=write&"+selector+"=", http.StatusBadRequest)
	}
	expect(http.MethodPut, "tag=x&op=", http.StatusBadRequest)
	expect(http.MethodPut, "tag=x&for=&bytes=", accepted)
	expect(http.MethodDelete, "op=write", accepted)
}
