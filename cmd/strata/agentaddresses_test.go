package main

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

// Commands recognize a local agent of the cluster in STRATA_MEMBERS by these addresses.
func TestAgentReportsClusterAddressesWhileClusterIsDown(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	agent, stop := startAgent(t, "--members", m.addrs["members"], "--listen", "127.0.0.1:0")
	defer stop()
	m.stop()
	_, stdout, stderr := runStrata("status", "-o", "json", "--admin", agent["admin"])
	var out struct{ Status admin.Status }
	if err := json.Unmarshal([]byte(stdout), &out); err != nil {
		t.Fatalf("status printed %q and %q: %v", stdout, stderr, err)
	}
	for _, want := range []string{m.addrs["members"], agent["agents"]} {
		if got := out.Status.ClusterAddresses; !slices.Contains(got, want) {
			t.Errorf("cluster addresses = %q, want %s among them", got, want)
		}
	}
}
