package trafficcmd

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/httpapi"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/advice"
	"github.com/strata-coord/strata/traffic/book"
)

// TestRequestsOf: single requests are chosen by tag and identity, and their lines have the tag.
func TestRequestsOf(t *testing.T) {
	s := httpapi.NewTraffic(0, slog.New(slog.DiscardHandler))
	server := httptest.NewServer(s)
	defer server.Close()
	for query, want := range map[string]string{
		"tag=shop": "/a  NoNode  (shop)\n", "identity=digest:bob": "/b\n",
	} {
		answer, err := http.Get(server.URL + "/v1/traffic/requests?" + query)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []traffic.Request{{Path: "/c", Tag: "other"},
			{Path: "/a", Tag: "shop", Error: "NoNode"}, {Path: "/b", Identity: "digest:bob"}} {
			s.Sink.Record(&r)
		}
		var x httpapi.RequestRecord
		var line strings.Builder
		if err := json.NewDecoder(answer.Body).Decode(&x); err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if err := printRequest(&line, &x, "text"); err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(line.String(), want) {
			t.Errorf("%s: %q, want %q", query, line.String(), want)
		}
	}
}

// TestReportText: a session has its client, and a habit the time when it was seen last.
func TestReportText(t *testing.T) {
	now := time.Now()
	text := trafficText(&book.Report{Sessions: []book.Row{
		{Name: "0x17", Client: "10.0.0.7", Tag: "shop\x1b"}}}, latencyNote) +
		adviceText([]advice.Finding{{What: "it polls", Last: now.Add(-3 * time.Minute)}}, now, nil)
	for _, want := range []string{"0 watch events\n" + latencyNote, `0x17  10.0.0.7  ("shop\x1b")`,
		"* it polls. Last seen 3m0s ago.\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("it lacks %q:\n%s", want, text)
		}
	}
}
