package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// binds returns the members' addresses in the format of --members.
func (c cluster) binds() string {
	var all []string
	for _, m := range c {
		all = append(all, m.Bind)
	}
	return strings.Join(all, ",")
}

// startAgent starts an agent that connects to the members.
func startAgent(t *testing.T, members cluster, args ...string) *member {
	t.Helper()
	return startAgentAt(t, members.binds(), args...)
}

// startAgentAt starts an agent that connects to a comma-separated list of addresses.
func startAgentAt(t *testing.T, members string, args ...string) *member {
	t.Helper()
	a := &member{
		Name: "agent", Program: binary,
		Args: slices.Concat([]string{"agent", "--members", members}, freeListeners, args),
	}
	a.StartForTest(t)
	a.waitReady(t)
	return a
}

// tlsFlags creates certificates, and returns the TLS flags for members and for an agent.
func tlsFlags(t *testing.T) (members, agent []string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command(binary, "ca", "--dir", dir, "--member", "all", "--agent", "web").
		CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	return []string{"--key-file", file("all/strata.key"), "--member-tls-cert", file("all/cert.pem")},
		[]string{"--member-tls-cert", file("web/cert.pem")}
}
