package trafficcmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/traffic/advice"
	"github.com/strata-coord/strata/traffic/gate"
)

func TestSuggestedLimitIsShellQuotedAndReportedOnceActive(t *testing.T) {
	cmd := NewTop()
	c := &topCommand{}
	c.admin.Flags = cmd.Flags()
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
		{advice.Polling, "/a", advice.Who{}, "", ""},
		{advice.OneLock, "/a", advice.Who{Tag: "x"}, "", ""},
	} {
		f := advice.Finding{Habit: x.habit, Path: x.path, Who: []advice.Who{x.who}}
		got := c.suggestLimits(nil)(&f)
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
		active := []limitRecord{{Limit: gate.Limit{Tag: "other", Rate: 1}}, {Limit: l}}
		if got := c.suggestLimits(active)(&f); !strings.Contains(got, "Active rate limit") ||
			!strings.Contains(got, x.set) || !strings.Contains(got, "2 requests/s") {
			t.Errorf("suggestion for %+v under a limit = %q, want the active limit", x.who, got)
		}
	}
}

func TestTopSuggestsNoRateLimitIfExistingOneCoversClient(t *testing.T) {
	c := &topCommand{}
	c.admin.Flags = NewTop().Flags()
	f := advice.Finding{Habit: advice.Polling, Path: "/app/x",
		Who: []advice.Who{{Client: "10.0.0.7"}}}
	for l, active := range map[gate.Limit]bool{
		{Client: "10.0.0.7", Path: "/app", Rate: 10}: true,
		{Client: "10.0.0.0/24", Rate: 5}:             true,
		{Client: "10.0.0.7", Rate: 1000}:             false,
		{Client: "10.0.1.0/24", Rate: 5}:             false,
		{Path: "/other", Rate: 5}:                    false,
		{Path: "/app", Op: "write", Rate: 5}:         false,
	} {
		got := c.suggestLimits([]limitRecord{{Limit: l}})(&f)
		if strings.Contains(got, "$ strata") == active {
			t.Errorf("suggestion with the limit %s = %q, want a command: %v",
				l.Name(), got, !active)
		}
	}
}
