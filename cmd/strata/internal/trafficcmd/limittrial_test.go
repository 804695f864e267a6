package trafficcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

// A trial reports which clients a rate limit would throttle. Its table has one row per client, and
// ends with the number of clients that did not fit.
func TestPrintTrialGroupsSessionsAndCountsOmittedClients(t *testing.T) {
	a := trafficjson.Trial{Limit: traffic.Limit{Rate: 10}, Seconds: 10}
	for i := range 600 {
		a.Clients = append(a.Clients, gate.Victim{Requests: 2, Held: 1,
			Client: "10.0.0.7", Tag: "health-probe\x1b", Session: fmt.Sprintf("0x%x", i+1)})
	}
	for i := range 24 {
		a.Clients = append(a.Clients, gate.Victim{Requests: 1,
			Client: fmt.Sprintf("10.0.1.%d", i), Session: "0xabc"})
	}
	var out strings.Builder
	if err := printTrial(&out, &a); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"throttled 1 of 25 matching clients",
		`600        1200      10.0.0.7   600 sessions  "health-probe\x1b"` + "\n", "10.0.1.0   0xabc",
		"... and 5 more"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, out.String())
		}
	}
}

// Members cannot match the address of an agent's client, but the agent would throttle that client.
func TestDryRunAtMembersNamesCommandForAgents(t *testing.T) {
	const line = "limit --client 127.0.0.1 --path /locks/web --rate 10 --dry-run"
	const command = "strata limit --client 127.0.0.1 --during 10s --path /locks/web --rate 10 --dry-run --admin AGENT_URL"
	responses := map[string]string{
		"/v1/limits/cluster/trial": `{"clients":[],"coverage":{"scope":"cluster","members":["one"]}}`,
	}
	wantOutput(t, responses, line, "0 of 0 matching clients This count may omit clients of agents", command)
	wantOutput(t, responses, line+" -o json", command)
	wantOutput(t, localResponses(), line+" --local", command)

	responses["/v1/status"] = `{"role":"agent"}`
	responses["/v1/limits/cluster/trial"] = `{"clients":[],"coverage":{"scope":"local"}}`
	if out, err := runAgainst(t, responses, line); err != nil || strings.Contains(out, "AGENT_URL") {
		t.Errorf("dry run at an agent = %q, %v, want no referral to an agent", out, err)
	}
}

func TestDryRunForIdentityWarnsThatAgentsClientsAreNotThrottled(t *testing.T) {
	const line = "limit --identity x509:CN=web --rate 1 --dry-run"
	wantOutput(t, clusterResponses(), line, identityNote)
	direct := map[string]string{"/v1/limits/cluster/trial": `{"clients":[{"client":"10.0.0.5"}]}`}
	for line, responses := range map[string]map[string]string{line: direct, dryRun: clusterResponses()} {
		if out, err := runAgainst(t, responses, line); err != nil || strings.Contains(out, identityNote) {
			t.Errorf("%s = %q, %v, want no note on identities", line, out, err)
		}
	}
}
