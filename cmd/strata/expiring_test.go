package main

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/data"
)

func TestCommandsShowTTLZnodeAndRefuseToConfigureIt(t *testing.T) {
	address := startMember(t, "one", t.TempDir()).addrs["members"]
	t.Setenv("STRATA_MEMBERS", address)
	client, err := agent.Open(t.Context(), agent.Config{Members: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Put(t.Context(), "/config/flag", []byte("1"), data.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}

	expectCommand(t, "stat /config/flag", 0, "has a TTL")
	expectCommand(t, "stat /config/flag -o json", 0, `"has_ttl":true`)
	expectCommand(t, "set /config/flag 2", 0, "")
	expectCommand(t, "config set /config/flag 3", 1, "has a TTL")
	expectCommand(t, "config rollback /config/flag 0", 1, "has a TTL")
	draft := expectCommand(t, "config release draft /config/flag", 0, "/config/flag")
	if code, _, stderr := runWithStdin(draft, "config", "release", "apply", "-"); code != 1 ||
		!strings.Contains(stderr, "has a TTL") {
		t.Errorf("release apply = %d, %q, want a refusal because of the TTL", code, stderr)
	}

	expectCommand(t, "rm /config/flag", 0, "")
	expectCommand(t, "config set /config/flag 3", 0, "")
	if out := expectCommand(t, "stat /config/flag", 0, ""); strings.Contains(out, "TTL") {
		t.Errorf("stat of a permanent znode = %q, want no TTL", out)
	}
}
