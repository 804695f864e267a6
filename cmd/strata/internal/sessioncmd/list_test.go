package sessioncmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
)

func TestListNamesWhatItOmitsAndEscapesClientText(t *testing.T) {
	list := api.SessionList{
		Count: 3,
		Sessions: []api.Session{{
			ID: "0x1", Member: "two", TimeoutMS: 6000, Ephemerals: []string{"/locks/a"}, EphemeralCount: 2,
			Client: "10.0.0.1:5", Tag: "\x1b[2J", Agent: "10.0.0.2:6",
		}},
		Coverage: clusterquery.Coverage{Scope: clusterquery.ScopeCluster, Members: []string{"one"},
			Missing: []clusterquery.Missing{{Member: "two", Reason: clusterquery.Down}}},
	}
	for byID, znodes := range map[bool]string{false: "/locks/a and 1 more", true: "/locks/a\n  1 hidden"} {
		var out strings.Builder
		if err := printSessions(&out, &out, &list, byID); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"Member two did not respond", "2 more sessions", "10.0.0.1:5",
			"10.0.0.2:6", `"\x1b[2J"`, "6s", znodes} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("output lacks %q:\n%s", want, &out)
			}
		}
	}
}
