package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestMembersAndStatusCommandsShowAndChangeMembership(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"), joinable)
	two := startMember(t, "two", filepath.Join(t.TempDir(), "d"), "--join", m.addrs["members"],
		"--role", "replica")
	adminFlag := []string{"--admin", two.addrs["admin"]}
	code, stdout, stderr := runStrata(append([]string{"status"}, adminFlag...)...)
	for _, want := range []string{"member    two, replica", "clients are served", "leader    one,",
		"one   voter (leader)  alive  0 "} {
		if code != 0 || !strings.Contains(stdout, want) {
			t.Errorf("status lacks %q: exit %d, %s%s", want, code, stdout, stderr)
		}
	}
	code, stdout, _ = runStrata(append([]string{"status", "-o", "json"}, adminFlag...)...)
	var s struct {
		Members []struct {
			Name   string
			Behind *int
		}
	}
	if err := json.Unmarshal([]byte(stdout), &s); code != 0 || err != nil || len(s.Members) != 2 ||
		s.Members[1].Behind == nil {
		t.Errorf("status -o json = %s (%v), want two members with their lag", stdout, err)
	}
	expectFailure(t, []string{"two", "alive", "stop it"},
		append([]string{"members", "remove", "two"}, adminFlag...)...)
	expectFailure(t, []string{"three", "one, two"}, append([]string{"members", "demote", "three"},
		adminFlag...)...)
	expectFailure(t, []string{"last voter"},
		append([]string{"members", "demote", "one"}, adminFlag...)...)
	expectFailure(t, []string{"xml", "json"}, append([]string{"members", "-o", "xml"}, adminFlag...)...)
	if code, stdout, stderr = runStrata(append([]string{"members", "promote", "two"},
		adminFlag...)...); code != 0 || stdout != "two: promoted to voter\n" {
		t.Fatalf("members promote: exit %d, %s%s, want 0", code, stdout, stderr)
	}
	if !strings.Contains(stderr, "--role voter") {
		t.Errorf("members promote printed %q, want the advice to change --role", stderr)
	}
	if _, stdout, _ = runStrata("members", "list", "--admin", m.addrs["admin"]); !strings.Contains(
		stdout, "two   voter ") {
		t.Errorf("members list = %s, want two as a voter", stdout)
	}
	if code, stdout, stderr = runStrata("members", "demote", "two", "--admin",
		m.addrs["admin"], "--force"); code != 0 {
		t.Fatalf("members demote: exit %d, %s%s, want 0", code, stdout, stderr)
	}
	two.stop()
	if code, stdout, stderr = runStrata("members", "remove", "two", "--admin",
		m.addrs["admin"]); code != 0 || stdout != "two: removed\n" {
		t.Fatalf("members remove: exit %d, %s%s, want 0", code, stdout, stderr)
	}
	if !strings.Contains(stderr, "cluster of member one") {
		t.Errorf("members remove: stderr = %q, want it to name the cluster", stderr)
	}
}

func TestStatusCommandShowsStoredEvenBootstrapExpect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startMember(t, "one", dir).stop()
	m := startMember(t, "one", dir, "--join", "127.0.0.1:1", "--bootstrap-expect", "2")
	polltest.Until(t, "the status shows the value", 20*time.Millisecond, time.Minute, func() bool {
		_, out, _ := runStrata("status", "--admin", m.addrs["admin"])
		return strings.Contains(out, "--bootstrap-expect is even")
	})
}
