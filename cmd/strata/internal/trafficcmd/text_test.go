package trafficcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/traffic"
)

func TestPrintRequestShowsLatencyErrorAndTag(t *testing.T) {
	for want, r := range map[string]traffic.Request{
		"/a  NoNode  (shop)\n":       {Path: "/a", Tag: "shop", Error: "NoNode"},
		"/b\n":                       {Path: "/b", Identity: "digest:bob"},
		"1.25 ms  getData      /c\n": {Op: "getData", Path: "/c", Took: 1250 * time.Microsecond},
	} {
		record := api.RecordOfRequest(&r)
		var line strings.Builder
		if err := printRequest(&line, &record, "text"); err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(line.String(), want) {
			t.Errorf("printRequest(%+v) = %q, want suffix %q", record, line.String(), want)
		}
	}
}

func TestReportShowsSessionClientAndWhenAdviceWasLastSeen(t *testing.T) {
	now := time.Now()
	text := trafficText(&book.Report{Sessions: []book.Row{
		{Name: "0x17", Client: "10.0.0.7", Tag: "shop\x1b"}}}, latencyNote) +
		adviceText([]advice.Finding{
			{What: "it polls", Last: now.Add(-3 * time.Minute)},
		}, now, nil)
	for _, want := range []string{"0 watch events\n" + latencyNote, `0x17  10.0.0.7  ("shop\x1b")`,
		"* it polls. Last seen 3m0s ago.\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}
}
