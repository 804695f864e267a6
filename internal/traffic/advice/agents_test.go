package advice

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/traffic"
)

// forwarded marks a request as that of an agent's client.
func forwarded(session int64, tag string) func(*traffic.Request) {
	return func(r *traffic.Request) { r.Agent, r.Session, r.Tag = "web", session, tag }
}

func TestFindingsIdentifyUntaggedClientsOfAgentBySession(t *testing.T) {
	for habit, flood := range map[Habit]struct {
		op     string
		detail func(*traffic.Request)
	}{
		Polling:     {"getData", func(*traffic.Request) {}},
		Failing:     {"delete", missing},
		IdleWrites:  {"setData", constant},
		LargeValues: {"getData", large},
	} {
		for tag, want := range map[string]Who{
			"":       {Client: "10.0.0.5", Agent: "web", Session: "0x17"},
			"report": {Client: "10.0.0.5", Agent: "web", Tag: "report"},
		} {
			feed := newFeeder()
			feed.send("10.0.0.5", flood.op, "/a", flood.detail, forwarded(0x18, ""))
			for range 50 {
				feed.send("10.0.0.5", flood.op, "/a", flood.detail, forwarded(0x17, tag))
			}
			found := feed.Findings(10)
			if len(found) != 1 || found[0].Habit != habit || !slices.Equal(found[0].Who, []Who{want}) {
				t.Errorf("findings = %+v, want %s by %+v", found, habit, want)
			}
		}
	}
}

func TestOwnerCheckWithoutSessionIsNotBlindClaim(t *testing.T) {
	feed := newFeeder()
	feed.send("10.0.0.5", "create", "/leader", ephemeral, forwarded(0x17, ""),
		func(r *traffic.Request) { r.Error = "NodeExists" })
	feed.send("10.0.0.5", "exists", "/leader", forwarded(0, ""))
	for range 100 {
		feed.send("10.0.0.5", "setData", "/other", forwarded(0x17, ""))
	}
	if found := feed.Findings(10); len(found) != 0 {
		t.Errorf("findings = %+v, want none", found)
	}
}

func TestConsoleAtAgentCausesNoFindings(t *testing.T) {
	for tag, want := range map[string]int{"strata console": 0, "report": 2} {
		feed := newFeeder()
		for range 50 {
			feed.send("10.0.0.5", "getData", "/a", forwarded(0, tag))
			feed.send("10.0.0.5", "getChildren", "/deleted", missing, forwarded(0, tag))
		}
		if found := feed.Findings(10); len(found) != want {
			t.Errorf("findings for tag %q = %+v, want %d", tag, found, want)
		}
	}
}
