package trafficcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

func TestSuggestedLimitIsShellQuotedAndReportedOnceActive(t *testing.T) {
	cmd := NewTop()
	suggest := func(f *advice.Finding, active ...trafficjson.Limit) string {
		return (&limitSuggester{flags: cmd.Flags(), active: active}).forFinding(f)
	}
	if err := cmd.ParseFlags([]string{"--admin", "https://a:8080", "--last", "1h"}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		habit     advice.Habit
		path      string
		who       advice.Who
		want, set string
	}{
		{advice.Polling, "/a", advice.Who{Client: "10.0.0.7", Tag: "report"},
			"--tag report --rate 10 --for 1h --admin https://a:8080", "tag=report"},
		{advice.LargeValues, "/a b", advice.Who{Client: "10.0.0.7"},
			"--client 10.0.0.7 --path '/a b' --bytes 1MiB", "client=10.0.0.7"},
		{advice.Polling, "", advice.Who{Tag: "it's; rm -rf $HOME"},
			`--tag 'it'\''s; rm -rf $HOME' --rate`, ""},
		{advice.Polling, "", advice.Who{Client: "10.0.0.7", Tag: "\x1b[2J"},
			"--client 10.0.0.7 --rate", ""},
		{advice.Polling, "/\x1b[2J", advice.Who{Client: "10.0.0.7"}, "", ""},
		{advice.Polling, "/a", advice.Who{Client: "10.0.0.7", Agent: "web", Session: "0x17"},
			"limit --session 0x17 --rate 10", "session=0x17"},
		{advice.Polling, "/a", advice.Who{}, "", ""},
		{advice.OneLock, "/a", advice.Who{Tag: "x"}, "", ""},
	} {
		f := advice.Finding{Habit: x.habit, Path: x.path, Who: []advice.Who{x.who}}
		got := suggest(&f)
		if !strings.Contains(got, x.want) || (got == "") != (x.want == "") {
			t.Errorf("suggestion for %+v = %q, want %q", x.who, got, x.want)
		}
		if strings.Contains(got, "$ strata") != strings.Contains(got, "expires after 1h") {
			t.Errorf("suggestion = %q, want a command together with its expiry", got)
		}
		if x.set == "" {
			continue
		}
		l, _ := limitFor(&f, &x.who)
		l.Rate, l.Bytes = 2, 0
		active := []trafficjson.Limit{{Tag: "other", Rate: 1}, {Limit: l}}
		if got := suggest(&f, active...); !strings.Contains(got, "Active rate limit") ||
			!strings.Contains(got, x.set) || !strings.Contains(got, "2 requests/s") {
			t.Errorf("suggestion for %+v under a limit = %q, want the active limit", x.who, got)
		}
	}
}

func TestTopSuggestsNoRateLimitIfExistingOneCoversClient(t *testing.T) {
	f := advice.Finding{Habit: advice.Polling, Path: "/app/x",
		Who: []advice.Who{{Client: "10.0.0.7"}}}
	for l, active := range map[traffic.Limit]bool{
		{Client: "10.0.0.7", Path: "/app", Rate: 10}: true,
		{Client: "10.0.0.0/24", Rate: 5}:             true,
		{Client: "10.0.0.7", Rate: 1000}:             false,
		{Client: "10.0.1.0/24", Rate: 5}:             false,
		{Path: "/other", Rate: 5}:                    false,
		{Session: "0x17", Rate: 5}:                   false,
		{Path: "/app", Op: "write", Rate: 5}:         false,
	} {
		s := limitSuggester{flags: NewTop().Flags(), active: []trafficjson.Limit{{Limit: l}}}
		got := s.forFinding(&f)
		if strings.Contains(got, "$ strata") == active {
			t.Errorf("suggestion with the limit %s = %q, want a command: %v",
				l.Name(), got, !active)
		}
	}
}

// floodResponses returns a report on one minute, in which a client of an agent is the busiest.
func floodResponses(requests, total, throttled int) map[string]string {
	return map[string]string{"/v1/traffic/cluster": fmt.Sprintf(`{
		"from":"2026-01-02T12:00:00Z","to":"2026-01-02T12:01:00Z","total":{"requests":%d},
		"sessions":[{"name":"0x17","client":"10.0.0.5","requests":%d,"held":%d,
			"via":{"agents":["agent at 10.0.0.5"]}}],
		"agent_clients":{"0x17":"127.0.0.1:4711"}}`, total, requests, throttled)}
}

func TestTopNamesBusiestSessionAndSuggestsLimitForIt(t *testing.T) {
	wantOutput(t, floodResponses(900, 1000, 0), "top",
		"0x17 127.0.0.1:4711 (through agent at 10.0.0.5)",
		"* Session 0x17 of 127.0.0.1:4711 sent 900 requests (90% of all) through agent at 10.0.0.5. $ strata limit --session 0x17 --rate 10 --for 1h")
	wantOutput(t, floodResponses(900, 1000, 0), "top -o json", `"name": "0x17", "client": "10.0.0.5"`,
		`"0x17": "127.0.0.1:4711"`)

	limited := floodResponses(900, 1000, 0)
	limited["/v1/limits"] = `[{"client":"10.0.0.5","rate":5}]`
	wantOutput(t, limited, "top", "Active rate limit: client=10.0.0.5")
	for name, responses := range map[string]map[string]string{
		"slow": floodResponses(600, 600, 0), "minor": floodResponses(900, 10_000, 0),
		"throttled": floodResponses(900, 1000, 5), "limited": limited,
	} {
		if out, err := runAgainst(t, responses, "top"); err != nil || strings.Contains(out, "$ strata") {
			t.Errorf("top with a %s session = %q, %v, want no suggestion", name, out, err)
		}
	}
}

func TestTopNamesAgentOfPatternAndWarnsIfLimitCoversItsOtherClients(t *testing.T) {
	const warning = "including the agent's other clients"
	for who, want := range map[string]string{
		`"agent":"web","session":"0x17"`: "The client 127.0.0.1:4711 connects through web. $ strata limit --session 0x17 ",
		`"agent":"web","tag":"report"`:   "The client report connects through web. $ strata limit --tag report ",
		`"agent":"web"`:                  warning,
		`"agent":""`:                     "$ strata limit --client 10.0.0.5 --path /a ",
	} {
		responses := map[string]string{"/v1/traffic/cluster": `{
			"agents":[{"name":"agent at 10.0.0.5"}],"agent_clients":{"0x17":"127.0.0.1:4711"},
			"advice":[{"habit":"polling","path":"/a","who":[{"client":"10.0.0.5",` + who + `}]}]}`}
		wantOutput(t, responses, "top", want)
		if out, _ := runAgainst(t, responses, "top"); want != warning && strings.Contains(out, warning) {
			t.Errorf("top for the client %s = %q, want no warning", who, out)
		}
	}
}
