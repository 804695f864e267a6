package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestLeaveCommandRemovesMemberUnlessItIsLastVoter(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"), joinable)
	dir := filepath.Join(t.TempDir(), "d")
	two := startMember(t, "two", dir, "--join", m.addrs["members"])
	expectFailureOnLastLine(t, "--yes", "leave", "--admin", two.addrs["admin"])
	code, stdout, stderr := runStrata("leave", "--admin", two.addrs["admin"], "--yes")
	if code != 0 || !strings.HasPrefix(stdout, "two: has left") ||
		!strings.Contains(stderr, ") would leave; remaining members: one; voters: 1, quorum: 1, responding: 1") {
		t.Fatalf("leave --yes: exit %d, %s%s, want 0 and a summary of the remaining members",
			code, stdout, stderr)
	}
	if err := two.exited(); err != nil {
		t.Errorf("the departed member exited with %v, want nil", err)
	}
	if _, stdout, _ = runStrata("members", "--admin", m.addrs["admin"]); strings.Contains(stdout,
		"two") {
		t.Errorf("members still lists two:\n%s", stdout)
	}
	expectFailure(t, []string{"--data-dir", dir, "permanently left its cluster", "empty"}, "serve",
		"--name", "two", "--data-dir", dir, "--bind", "127.0.0.1:0", "--zk-listen", "",
		"--admin-listen", "")
	expectFailureOnLastLine(t, "last voter", "leave", "--admin", m.addrs["admin"], "--yes")
	expectFailure(t, []string{"no member listens", "start the member", "nothing is left to do"}, "leave", "--admin",
		two.addrs["admin"])
}
