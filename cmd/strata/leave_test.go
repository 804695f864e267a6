package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestLeaveCommand(t *testing.T) {
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"))
	dir := filepath.Join(t.TempDir(), "d")
	two := startMember(t, "two", dir, "--join", m.addrs["members"])
	strataFailsAtEnd(t, "--yes", "leave", "--admin", two.addrs["admin"])
	code, stdout, stderr := strata("leave", "--admin", two.addrs["admin"], "--yes")
	if code != 0 || !strings.HasPrefix(stdout, "two: has left") ||
		!strings.Contains(stderr, ") would leave; remaining members: one; voters: 1, quorum: 1, responding: 1") {
		t.Fatal(code, stdout, stderr)
	}
	if err := two.ended(); err != nil {
		t.Errorf("it ended with %v", err)
	}
	if _, stdout, _ = strata("members", "--admin", m.addrs["admin"]); strings.Contains(stdout,
		"two") {
		t.Errorf("it is still a member:\n%s", stdout)
	}
	strataFails(t, []string{"--data-dir", dir, "permanently left its cluster", "empty"}, "serve",
		"--name", "two", "--data-dir", dir, "--bind", "127.0.0.1:0", "--zk-listen", "",
		"--admin-listen", "")
	strataFailsAtEnd(t, "last voter", "leave", "--admin", m.addrs["admin"], "--yes")
	strataFails(t, []string{"no member listens", "start the member"}, "leave", "--admin",
		two.addrs["admin"])
}
