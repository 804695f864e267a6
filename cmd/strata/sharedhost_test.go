//go:build integration || long

package main

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// With --trust-loopback=false, the rest of the admin API requires a credential even from local
// clients.
func TestUntrustedLoopbackServesOnlyHealthAndMetricsAnonymously(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir(), "--trust-loopback=false")
	agentAddrs, stop := startAgent(t, "--members", m.addrs["members"], "--trust-loopback=false",
		"--dir", t.TempDir())
	defer stop()
	open := map[string]bool{"/healthz": true, "/readyz": true, "/metrics": true}
	for _, addr := range []string{m.addrs["admin"], agentAddrs["admin"]} {
		for _, e := range admin.Endpoints() {
			method, path := cmp.Or(e.Method, http.MethodGet), e.Path
			if path == "/page/{file}" { // the console's static files
				continue
			}
			path = strings.NewReplacer("{", "", "}", "").Replace(path)
			want := http.StatusUnauthorized
			if open[path] {
				want = http.StatusOK
			}
			got, _ := httpStatus(t, http.DefaultClient, method, "http://"+addr+path, "", "")
			if got != want {
				t.Errorf("%s %s without a credential: status %d, want %d", method, path, got, want)
			}
		}
		if out := expectCommand(t, "status --admin "+addr, 0, ""); strings.Contains(out, "this host") {
			t.Errorf("status warns about local users:\n%s", out)
		}
	}
}

func TestCommandsFindLocalToken(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	m := startMember(t, "one", dir, "--trust-loopback=false")
	at, backup := " --admin "+m.addrs["admin"], filepath.Join(t.TempDir(), "backup")
	expectCommand(t, "backup "+backup+at, 0, "znodes")
	expectCommand(t, "restore "+backup+" --yes"+at, 0, "") // a request with a body
	file := tokenFileOf(dir, m.addrs["admin"])
	expectCommand(t, "members --admin-token-file "+file+at, 0, "one")
	token, err := localtoken.Read(file)
	if err != nil {
		t.Fatal(err)
	}

	// A server on another port does not receive the token by naming its file.
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the command sent the token to another listener")
		}
		w.Header().Set(localtoken.Header, file)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer other.Close()
	expectCommand(t, "status --admin "+other.URL, 1, "belongs to another listener")

	m.stop()
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("token file after the member has stopped: %v, want it deleted", err)
	}
	m = startMember(t, "one", dir, "--trust-loopback=false")
	url := "http://" + m.addrs["admin"] + "/v1/status"
	if got, _ := httpStatus(t, http.DefaultClient, "GET", url, token.Value, ""); got != 401 {
		t.Errorf("token of the previous start: status %d, want 401", got)
	}
}

func TestConflictingSecuritySettingsAreRejected(t *testing.T) {
	for line, want := range map[string]string{
		"serve --check --super-user admin":                     "--super-user: entry 1",
		"serve --check --super-user sasl:ops --trust-loopback": "cannot be combined",
		"serve --check --tls-dir missing":                      "missing",
	} {
		expectCommand(t, line, 1, want)
	}
}

func TestAgentWarnsThatZooKeeperClientsGetItsIdentity(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent web", 0, "")
	m := startMember(t, "one", t.TempDir(), "--tls-dir", "one")
	if err := os.WriteFile("users.yaml", []byte("bob: secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const tls = "--zk-listen= --zk-tls-listen 127.0.0.1:0 --tls-cert one/cert.pem --tls-key one/key.pem"
	for flags, want := range map[string]bool{
		"":                              true,
		"--enforce-auth-schemes digest": true, // every password is accepted
		tls:                             true,
		tls + " --tls-ca one/ca.pem":    false,
		"--zk-listen=":                  false,
		"--enforce-auth-schemes sasl --sasl-users users.yaml": false,
	} {
		addrs, stop := startAgent(t,
			append([]string{"--members", m.addrs["members"], "--dir", t.TempDir(),
				"--member-tls-cert", "web/cert.pem", "--trust-loopback=false"}, splitCommand(flags)...)...)
		out := expectCommand(t, "status --admin "+addrs["admin"], 0, "")
		if got := strings.Contains(out, "has this agent's permissions"); got != want {
			t.Errorf("agent %s: status = %q, want a warning: %v", flags, out, want)
		}
		stop()
	}
}

func TestRejectedCertificateDoesNotFallBackToLocalToken(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expectCommand(t, "ca --dir "+dir+" --member one=127.0.0.1 --agent web", 0, "")
	m := startMember(t, "one", t.TempDir(), "--tls-dir", dir+"/one", "--super-user", "x509:CN=admin")
	backup := "backup " + dir + "/backup --admin https://" + m.addrs["admin"]
	expectCommand(t, backup+" --admin-cert "+dir+"/web/cert.pem", 1, "authentication")
	expectCommand(t, backup+" --admin-ca "+dir+"/web/ca.pem", 0, "znodes")
}
