package main

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestLocalAdminRepairsACLsOfSingleMember(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := startMember(t, "one", dir, "--trust-loopback=false")
	members, login := " --members "+m.addrs["members"], loginArgs(t, "alice")
	expectCommand(t, "set /secret 7"+members+login, 0, "")
	expectCommand(t, "acl set / world:anyone:r"+members+login, 0, "")
	expectCommand(t, "set /x 1"+members+login, 1, "permission denied")

	expectCommand(t, "get /secret"+members, 0, "7")
	expectCommand(t, "set /x 1"+members, 0, "")
	expectCommand(t, "acl set -r / world:anyone:cdrwa"+members, 0, "")
	expectCommand(t, "set /x 2"+members+login, 0, "")
	expectCommand(t, "acl set -r / world:anyone:r"+members, 0, "")

	// Other users cannot read the token.
	file := peerTokenFileOf(dir, m.addrs["members"])
	if info, err := os.Stat(file); err != nil || !platform.HasMode(info, 0o600) {
		t.Fatalf("token file: %v, %v; want mode 0600", info, err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	expectCommand(t, "get /x"+members, 0, "2")
	expectCommand(t, "acl set / world:anyone:cdrwa"+members, 1, "permission denied")
}

func TestCommandsFindTokenOfDefaultMemberAndAgent(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	agentAddrs, stop := startAgent(t, "--members", m.addrs["members"])
	defer stop()
	for _, addr := range []string{m.addrs["admin"], agentAddrs["admin"]} {
		if got, _ := httpStatus(t, http.DefaultClient, "GET", "http://"+addr+"/v1/debug", "", ""); got != 401 {
			t.Errorf("GET /v1/debug at %s without a credential = %d, want 401", addr, got)
		}
		expectCommand(t, "status --debug --admin "+addr, 0, "memory")
	}
	at, backup := " --admin "+m.addrs["admin"], filepath.Join(t.TempDir(), "backup")
	expectCommand(t, "backup "+backup+at, 0, "znodes")
	expectCommand(t, "restore "+backup+" --yes"+at, 0, "") // a request with a body
}

// localTokenOf returns the local admin token that the member names to a caller without one.
func localTokenOf(t *testing.T, m *member) string {
	t.Helper()
	response, err := http.Get("http://" + m.addrs["admin"] + "/v1/access")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	token, err := localtoken.Read(response.Header.Get(localtoken.Header))
	if err != nil {
		t.Fatal(err)
	}
	return token.Value
}
