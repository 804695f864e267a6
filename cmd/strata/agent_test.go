package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/e2e/ports"
)

// startAgent runs strata agent until stop is called. addrs are those of its ready line.
func startAgent(t *testing.T, args ...string) (addrs map[string]string, stop func()) {
	t.Helper()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	args = append([]string{"agent", "--zk-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--log-level", "error"}, args...)
	go func() {
		ended <- execute(ctx, newRoot(), args, w, t.Output())
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "ready agent") {
		t.Fatalf("it says %q, and ends with %d", lines.Text(), <-ended)
	}
	addrs = make(map[string]string)
	for _, word := range strings.Fields(lines.Text()) {
		name, value, _ := strings.Cut(word, "=")
		addrs[name] = value
	}
	return addrs, func() {
		cancel()
		if code := <-ended; code != 0 {
			t.Errorf("exit %d", code)
		}
	}
}

func TestAgent(t *testing.T) {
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
	if code, out, errs := command("", "get", "/lock", "--members", m.addrs["members"]); out != "1" {
		t.Errorf("exit %d, %q, %s", code, out, errs)
	}
	out, code := ask("status", "--admin", addrs["admin"])
	for code != 0 && t.Context().Err() == nil { // a new cluster sends its agents away once
		<-time.After(20 * time.Millisecond)
		out, code = ask("status", "--admin", addrs["admin"])
	}
	if code != 0 || !strings.Contains(out, "agent     of member one\n") ||
		!strings.Contains(out, "clients are served") {
		t.Errorf("status: exit %d\n%s", code, out)
	}

	if code, _, errs := command("", "upgrade", "--admin", addrs["admin"]); code != 1 ||
		!strings.Contains(errs, "requires a member") {
		t.Errorf("upgrade: exit %d, %s", code, errs)
	}

	// Of two instances, one can't be reached from this host.
	gone, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{addrs["admin"], gone} {
		askServices(t, http.MethodPut, addrs["admin"], "/api/"+addr)
	}
	for said := ""; !strings.Contains(said, `"state":"unreachable"`); {
		said = askServices(t, http.MethodGet, addrs["admin"], "/api?index=1")
	}
	// Callers learn that the programs of this host go.
	stop()
	code, out, errs := command("", "services", "api", "--members", m.addrs["members"])
	if strings.Count(out, "the agent on its host is stopping") != 2 {
		t.Errorf("after the agent's end: exit %d, %s%s", code, out, errs)
	}
}

// askServices asks a process for its services over HTTP.
func askServices(t *testing.T, method, admin, path string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+admin+"/v1/services"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode/100 != 2 {
		t.Fatalf("%s %s: %s, %s, %v", method, path, answer.Status, text, err)
	}
	return string(text)
}

// The port for clients or operators is easily taken for that of the members.
func TestAnotherPortOfAMember(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	strataFails(t, []string{"no Strata member responded", "--bind"}, "get", "/a", "--members",
		m.addrs["admin"])
}

// Agents show certificates or tokens, and are told at once what is wrong with them.
func TestAgentCredentials(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	for _, args := range [][]string{
		{"ca", "--dir", file("ca"), "--member", "one", "--agent", "web"},
		{"ca", "--dir", file("other"), "--agent", "web"},
	} {
		if code, _, stderr := strata(args...); code != 0 {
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
		if code, _, stderr := command("", args...); code != 0 {
			t.Errorf("%v: exit %d, %s", args, code, stderr)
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
		strataFails(t, c.words, c.args...)
	}
	if _, err := settings.ReadAgentTokens(file("tokens.yaml")); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]string{
		"web: short": "16 printable", "a b: token-of-16-letters": "invalid certificate name",
		"web: token-of-16-letters\ndb: token-of-16-letters": "the same token",
	} {
		write(t, file("bad"), text)
		if _, err := settings.ReadAgentTokens(file("bad")); err == nil ||
			!strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "token-of") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if code, _, stderr := checked(t, "", "--agent-tokens", file("tokens.yaml")); code != 1 ||
		!strings.Contains(stderr, "needs --member-tls-cert") {
		t.Errorf("exit %d, %s", code, stderr)
	}
}

func TestNobodyListens(t *testing.T) {
	addr, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	strataFails(t, []string{"no member listens at " + addr, "--members"},
		"get", "/a", "--members", addr)
}
