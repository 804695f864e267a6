//go:build integration || long

package main

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestAgentServesClientsAndDrainsInstancesOnStop(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	config := filepath.Join(t.TempDir(), "agent.yaml")
	write(t, config, "members: ["+m.addrs["members"]+"]\n")
	addrs, stop := startAgent(t, "--config", config, "--confirm-instances", "100ms")
	client, _, err := zk.Connect([]string{addrs["clients"]}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Create("/lock", []byte("1"), zk.FlagEphemeral,
		zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := runWithStdin("", "get", "/lock", "--members",
		m.addrs["members"]); out != "1" {
		t.Errorf(`get = exit %d, %q, %s, want "1"`, code, out, errs)
	}
	var out string
	var code int
	polltest.Until(t, "the agent is healthy", 20*time.Millisecond, time.Minute, func() bool {
		out, code = runCombined("status", "--admin", addrs["admin"])
		return code == 0
	})
	if code != 0 || !strings.Contains(out, "agent     of member one\n") ||
		!strings.Contains(out, "clients are served") {
		t.Errorf("status: exit %d, want 0 and a ready agent of member one:\n%s", code, out)
	}

	if code, _, errs := runWithStdin("", "upgrade", "--admin", addrs["admin"]); code != 1 ||
		!strings.Contains(errs, "requires a member") {
		t.Errorf("upgrade at an agent: exit %d, %s, want 1 because it requires a member",
			code, errs)
	}

	// Register two instances, one of them unreachable from this host.
	unreachable, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{addrs["admin"], unreachable} {
		requestServices(t, http.MethodPut, addrs["admin"], "/api/"+addr)
	}
	for output := ""; !strings.Contains(output, `"state":"unreachable"`); {
		output = requestServices(t, http.MethodGet, addrs["admin"], "/api?index=1")
	}
	// Stopping the agent drains the instances that were registered through it.
	stop()
	code, out, errs := runWithStdin("", "services", "api", "--members", m.addrs["members"])
	if strings.Count(out, "the agent on its host is stopping") != 2 {
		t.Errorf("services after stopping the agent: exit %d, %s%s, want two draining instances",
			code, out, errs)
	}
}

func TestErrorSuggestsPeerPortIfAdminPortIsGivenAsMember(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	expectFailure(t, []string{"no Strata member responded", "--bind"}, "get", "/a", "--members",
		m.addrs["admin"])
}

func TestAgentCredentialsAreCheckedAndErrorsExplained(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	for _, args := range [][]string{
		{"ca", "--dir", file("ca"), "--member", "one", "--agent", "web"},
		{"ca", "--dir", file("other"), "--agent", "web"},
	} {
		if code, _, stderr := runStrata(args...); code != 0 {
			t.Fatal(stderr)
		}
	}
	write(t, file("tokens.yaml"), "batch: token-of-16-letters\n")
	write(t, file("ca/right"), "token-of-16-letters\n")
	write(t, file("ca/wrong"), "another-of-16-letters\n")
	ca := "ca/one/ca.pem"
	m := startMember(t, "one", t.TempDir(), "--member-tls-cert", file("ca/one/cert.pem"),
		"--key-file",
		file("ca/one/strata.key"), "--agent-tokens", file("tokens.yaml"))
	plain := startMember(t, "plain", t.TempDir())
	get := func(at *member, args ...string) []string {
		all := []string{"get", "/zookeeper/quota", "--members", at.addrs["members"]}
		for _, a := range args {
			if !strings.HasPrefix(a, "--") {
				a = file(a)
			}
			all = append(all, a)
		}
		return all
	}
	for _, args := range [][]string{
		get(m, "--member-tls-cert", "ca/web/cert.pem"),
		get(m, "--member-token-file", "ca/right", "--member-tls-ca", ca), get(plain),
	} {
		if code, _, stderr := runWithStdin("", args...); code != 0 {
			t.Errorf("%v: exit %d, %s, want 0", args, code, stderr)
		}
	}
	for _, c := range []struct{ args, words []string }{
		{get(m), []string{"only over TLS", "see --member-tls-cert and --member-token-file"}},
		{get(plain, "--member-tls-cert", "ca/web/cert.pem"), []string{"has no certificates"}},
		{get(m, "--member-tls-cert", "other/web/cert.pem"),
			[]string{"was signed by another CA", "CN=one"}},
		{get(m, "--member-tls-cert", "other/web/cert.pem", "--member-tls-ca", ca),
			[]string{"is not signed by the CA in"}},
		{get(m, "--member-token-file", "ca/wrong", "--member-tls-ca", ca),
			[]string{"does not recognize the agent's token"}},
		{get(m, "--member-token-file", "ca/none", "--member-tls-ca", ca), []string{file("ca/none"),
			"--member-token-file"}},
		{get(m, "--member-tls-ca", ca), []string{"--member-tls-cert or --member-token-file"}},
		{get(m, "--member-tls-cert", "ca/web/cert.pem", "--member-token-file", "ca/right"),
			[]string{"mutually exclusive"}},
	} {
		expectFailure(t, c.words, c.args...)
	}
	if code, _, stderr := runCheck(t, "", "--agent-tokens", file("tokens.yaml")); code != 1 ||
		!strings.Contains(stderr, "needs --member-tls-cert") {
		t.Errorf("--agent-tokens without a certificate: exit %d, %s, want 1", code, stderr)
	}
}

func TestRefusedConnectionNamesAddressAndFlag(t *testing.T) {
	addr, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	expectFailure(t, []string{"no member listens at " + addr, "--members"},
		"get", "/a", "--members", addr)
}
