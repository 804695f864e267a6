package main

import (
	"os"
	"testing"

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
