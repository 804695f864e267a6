package trafficcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// runAgainst runs a command against a server with the given responses by path, and returns its
// stdout and stderr.
func runAgainst(t *testing.T, responses map[string]string, line string) (string, error) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, ok := responses[r.URL.Path]; ok {
			_, _ = io.WriteString(w, body)
		} else {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	root := &cobra.Command{SilenceUsage: true}
	root.AddCommand(NewTop(), NewLimit(), NewTraffic())
	var out strings.Builder
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(append(strings.Fields(line), "--admin", server.URL))
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

// localResponses returns the routes that describe only the responding member.
func localResponses() map[string]string {
	return map[string]string{
		"/v1/status":           `{"member":"one","role":"voter"}`,
		"/v1/traffic":          `{"total":{"requests":1},"advice":[]}`,
		"/v1/traffic/requests": `{"op":"getData","path":"/a","agent":"agent at 10.0.0.5"}`,
		"/v1/limits":           `[{"tag":"x","rate":1,"held":2}]`,
		"/v1/limits/trial":     `{"limit":{"rate":1},"clients":[]}`,
	}
}

// clusterResponses returns the routes of a member of a cluster in which member three is down.
func clusterResponses() map[string]string {
	const coverage = `"coverage":{"scope":"cluster","members":["one","two"],
		"missing":[{"member":"three","reason":"down","detail":"refused"}]}`
	all := localResponses()
	all["/v1/traffic/cluster"] = `{"members":[{"name":"two"},{"name":"one"}],
		"paths":[{"name":"/a","via":{"members":["two"],"agents":["web\u001b"],"more_agents":true}}],
		"advice":[{"what":"it polls","member":"two"}],` + coverage + `}`
	all["/v1/limits/cluster"] = `{"limits":[{"tag":"x","watches":9,"held":2,"cluster":{"held":7,
		"has_watches":4,"members":[{"member":"two","held":5},{"member":"one","held":2}]}}],` +
		coverage + `}`
	all["/v1/limits/cluster/trial"] = `{"limit":{"rate":1},"clients":[
		{"client":"10.0.0.5","session":"0x1","requests":9,"held":8,"member":"two","agent":"web"},
		{"client":"10.0.0.5","session":"0x1","requests":3,"held":1,"member":"one","agent":"web"}],` +
		coverage + `}`
	return all
}

const dryRun = "limit --tag x --rate 1 --dry-run"

func wantOutput(t *testing.T, responses map[string]string, line string, want ...string) {
	t.Helper()
	out, err := runAgainst(t, responses, line)
	if err != nil {
		t.Errorf("%s: %v", line, err)
	}
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("the output of %q lacks %q:\n%s", line, text, out)
		}
	}
}

func TestReportsNameMembersAndThoseThatDidNotRespond(t *testing.T) {
	for line, want := range map[string][]string{
		"top":        {`/a two (through "web\x1b"; and others)`, "MEMBER", "Detected by member two."},
		dryRun:       {"1 of 1 matching clients", "9 12 10.0.0.5 0x1 two, one web"},
		"limit list": {"(now 4 watches at the busiest member) 7 0s two: 5, one: 2"},
	} {
		wantOutput(t, clusterResponses(), line, append(want,
			"Covers 2 of 3 members: one, two. Member three did not respond (down): refused")...)
		wantOutput(t, clusterResponses(), line+" -o json", `"member": "three", "reason": "down"`)
	}
	wantOutput(t, clusterResponses(), "limit list -o json", `[ { "tag": "x", "watches": 9, "held": 2,`)
}

func TestReportsOfOneServerSaySo(t *testing.T) {
	for _, line := range []string{"top", dryRun, "limit list"} {
		wantOutput(t, clusterResponses(), line+" --local", "Covers only member one.")
	}
	wantOutput(t, localResponses(), "top --local -o json", `"scope": "local"`)
	out, _ := runAgainst(t, clusterResponses(), "traffic") // fails at the end of the stream
	for _, want := range []string{"streaming only the requests of member one", "through agent at 10.0.0.5"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output of traffic lacks %q:\n%s", want, out)
		}
	}
}

func TestLimitRejectsLocalWithoutDryRun(t *testing.T) {
	_, err := runAgainst(t, clusterResponses(), "limit --tag x --rate 1 --local")
	if err == nil || !strings.Contains(err.Error(), "--local requires --dry-run") {
		t.Errorf("limit --local = %v, want an error that names --dry-run", err)
	}
}
