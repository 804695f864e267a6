package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

func expectLoginAdvice(t *testing.T, operation string, err error) {
	t.Helper()
	if !errors.Is(err, tiers.ErrNoAuth) || !strings.Contains(err.Error(), "Login method") {
		t.Errorf("%s with only the hash = %v, want an ErrNoAuth that names Login", operation, err)
	}
}

func TestTrustingLoginHashesIsRefused(t *testing.T) {
	const want = "--trust-login-hashes=true is not supported"
	expectFailure(t, []string{want, "remove the setting"},
		"serve", "--data-dir", t.TempDir(), "--trust-login-hashes")
	if code, _, stderr := runCheck(t, "trust-login-hashes: true\n"); code != 1 ||
		!strings.Contains(stderr, want) {
		t.Errorf("--check with true: exit %d, %q, want 1 and %q", code, stderr, want)
	}
	code, stdout, stderr := runCheck(t, "trust-login-hashes: false\n")
	if code != 0 || stderr != "" {
		t.Errorf("--check with false: exit %d, %q, want 0 and no warning", code, stderr)
	}
	if strings.Contains(stdout, "trust-login-hashes") {
		t.Errorf("--check with false printed %q, want the settings without that key", stdout)
	}
}

func TestInstanceWithRoleAutoProvesLogin(t *testing.T) {
	t.Parallel()
	ca := t.TempDir()
	expectCommand(t, "ca --dir "+ca+" --member one=127.0.0.1", 0, "")
	node, err := coord.Open(t.Context(), coord.Config{
		Role: coord.Auto, Dir: t.TempDir(), Bind: "127.0.0.1:0", KeyFile: ca + "/one/strata.key",
		TLS: coord.TLS{Cert: ca + "/one/cert.pem", Key: ca + "/one/key.pem", CA: ca + "/one/ca.pem"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	if err := node.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}

	bob := config.Digest("bob", "secret")
	create := tiers.Txn{Caller: []tiers.Identity{bob}, Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/mine", ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: bob}}},
	}}
	_, err = tiers.Do(t.Context(), node.Tier(), create)
	expectLoginAdvice(t, "create", err)
	defer node.Login(bob, "secret")()
	if _, err := tiers.Do(t.Context(), node.Tier(), create); err != nil {
		t.Errorf("create after Login: %v", err)
	}
}

func TestMemberRequiresPasswordsFromAgents(t *testing.T) {
	t.Parallel()
	ca := t.TempDir()
	expectCommand(t, "ca --dir "+ca+" --member one=127.0.0.1 --agent web", 0, "")
	for _, flags := range []string{
		"--tls-dir CA/one",
		"--tls-dir CA/one --trust-login-hashes=false",
		"--key-file CA/one/strata.key --member-tls-cert CA/one/cert.pem",
	} {
		dir := t.TempDir()
		m := startMember(t, "one", dir, splitCommand(strings.ReplaceAll(flags, "CA", ca))...)
		web := " --members " + m.addrs["members"] + " --member-tls-cert " + ca + "/web/cert.pem"
		expectCommand(t, "set /mine 7"+web+loginArgs(t, "bob"), 0, "")
		expectCommand(t, "get /mine"+web+loginArgs(t, "bob"), 0, "7")

		a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]},
			TLS: agent.TLS{Cert: ca + "/web/cert.pem", Key: ca + "/web/key.pem", CA: ca + "/web/ca.pem"}})
		if err != nil {
			t.Fatal(err)
		}
		bob := config.Digest("bob", "secret")
		q := tiers.Query{Path: "/mine", Want: tiers.WantData, Caller: []tiers.Identity{bob}}
		_, err = a.Tier().Read(t.Context(), q)
		expectLoginAdvice(t, flags+": read", err)
		_, err = config.Bind(t.Context(), a, "/mine", config.JSON, config.WithIdentity[int](bob))
		expectLoginAdvice(t, flags+": Bind", err)
		a.Login(bob, "secret")
		if _, err := a.Tier().Read(t.Context(), q); err != nil {
			t.Errorf("%s: read after Login: %v", flags, err)
		}
		a.Close()

		addrs, stop := startAgent(t, splitCommand(web)...)
		client, _, err := zk.Connect([]string{addrs["clients"]}, 30*time.Second, zk.WithLogInfo(false))
		if err != nil {
			t.Fatal(err)
		}
		if err := client.AddAuth("digest", []byte("bob:secret")); err != nil {
			t.Errorf("%s: addauth at an agent: %v", flags, err)
		}
		if data, _, err := client.Get("/mine"); err != nil || string(data) != "7" {
			t.Errorf("%s: get at an agent = %q, %v; want 7", flags, data, err)
		}
		client.Close()
		stop()
		m.stop()
	}
}

// A digest login with a wrong password succeeds as another identity, so the hint in the later
// permission error is the user's only clue.
func TestPermissionErrorAfterLoginSuggestsCheckingPassword(t *testing.T) {
	t.Parallel()
	members := " --members " + startMember(t, "one", t.TempDir()).addrs["members"]
	expectCommand(t, "set /mine 7"+members+loginArgs(t, "bob"), 0, "")
	wrong := filepath.Join(t.TempDir(), "login")
	write(t, wrong, "bob:mistyped\n")
	expectCommand(t, "get /mine"+members+" --login "+wrong, 1,
		"authenticated as digest:bob: check the password")
	out := expectCommand(t, "get /mine"+members, 1, "use --login")
	if strings.Contains(out, "password") {
		t.Errorf("get without --login printed %q, want no mention of a password", out)
	}
}

// The operator of a cluster does not see the errors of an application that omits Login.
func TestMemberWarnsOncePerConnectionAboutLoginWithoutPassword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expectCommand(t, "ca --dir "+dir+" --member one=127.0.0.1 --agent web", 0, "")
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	m := startMemberWithLog(t, log, "one", t.TempDir(), "--tls-dir", dir+"/one", "--log-level", "warn")
	web := agent.TLS{Cert: dir + "/web/cert.pem", Key: dir + "/web/key.pem", CA: dir + "/web/ca.pem"}
	// The command sends the password, and must cause no warning.
	expectCommand(t, "set /mine 7 --members "+m.addrs["members"]+" --member-tls-cert "+web.Cert+
		loginArgs(t, "bob"), 0, "")

	a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}, TLS: web})
	if err != nil {
		t.Fatal(err)
	}
	q := tiers.Query{Path: "/mine", Caller: []tiers.Identity{config.Digest("bob", "secret")}}
	for range 3 {
		if _, err := a.Tier().Read(t.Context(), q); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("read with only the hash = %v, want ErrNoAuth", err)
		}
	}
	a.Close()
	m.stop()

	text, err := os.ReadFile(log.Name())
	if err != nil {
		t.Fatal(err)
	}
	var connections []string // the agent's address in each warning
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "the agent did not send its password") {
			_, addr, _ := strings.Cut(line, " agent=")
			connections = append(connections, addr)
		}
	}
	if len(connections) != 1 || !strings.HasPrefix(connections[0], "127.0.0.1:") {
		t.Errorf("warnings name %q, want the agent's address once; log:\n%s", connections, text)
	}
}
