package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// clientOf returns an HTTPS client with the certificate in dir.
func clientOf(t *testing.T, dir string) *http.Client {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(dir + "/ca.pem")
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}

func TestAdminAPIEnforcesZnodeACLsForItsUsers(t *testing.T) {
	t.Parallel()
	ca, dir, users := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "users.yaml")
	expectCommand(t, "ca --dir "+ca+" --member one=127.0.0.1 --agent web --agent db", 0, "")
	write(t, users, `alice: {role: change, token: token-of-the-user-alice}
web: {role: backup, token: token-of-the-user-web}
app: {role: register, certificate: "CN=web"}
db: {role: backup, certificate: "CN=db"}`)
	flags := []string{"--tls-dir", ca + "/one", "--admin-users", users}
	m := startMember(t, "one", dir, flags...)
	as := func(name string) string {
		return " --members " + m.addrs["members"] + " --member-tls-cert " + ca + "/" + name + "/cert.pem"
	}
	// Without --login, auth stands for the certificate.
	for _, p := range [][2]string{{"/config/db", "db"}, {"/locks/db", "db"}, {"/services/web", "web"}} {
		expectCommand(t, "set "+p[0]+" 1"+as(p[1]), 0, "")
		expectCommand(t, "acl set "+p[0]+" auth::cdrwa"+as(p[1]), 0, "")
	}
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]},
		TLS: agent.TLS{Cert: ca + "/db/cert.pem", Key: ca + "/db/key.pem", CA: ca + "/db/ca.pem"}})
	if err != nil {
		t.Fatal(err)
	}
	held, err := lock.New(a, "/locks/db/job").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	const instance = "/v1/services/web/a"
	check := func(user, method, path, body string, want int) string {
		t.Helper()
		client, url, token := http.DefaultClient, "http://", "token-of-the-user-"+user
		if name, ok := strings.CutPrefix(user, "CN="); ok {
			client, url, token = clientOf(t, ca+"/"+name), "https://", ""
		}
		got, text := httpStatus(t, client, method, url+m.addrs["admin"]+path, token, body)
		if got != want {
			t.Errorf("%s: %s %s: status %d (%s), want %d", user, method, path, got, text, want)
		}
		return text
	}
	check("CN=web", "PUT", instance, `{"address": "127.0.0.1:1", "ttl": "1m"}`, 201)
	// A user's name is not an identity, and cached results are not shared between identities.
	for _, c := range []struct {
		user              string
		database, service int
	}{{"alice", 200, 200}, {"CN=db", 200, 403}, {"web", 403, 403}} {
		check(c.user, "GET", "/v1/config/value?path=/config/db", "", c.database)
		check(c.user, "GET", "/v1/tree?path=/config/db", "", c.database)
		check(c.user, "GET", instance, "", c.service)
		locks := check(c.user, "GET", "/v1/locks", "", 200)
		if strings.Contains(locks, "/locks/db/job") != (c.database == 200) {
			t.Errorf("%s: locks = %s, want the lock only with read permission", c.user, locks)
		}
	}
	check("alice", "PUT", "/v1/config/value?path=/config/db", "2", 200)
	check("alice", "DELETE", "/v1/tree?path=/config/db&version=1", "", 200)

	held.Release(t.Context()) // Close would wait for it
	a.Close()
	_, before, _ := runStrata(splitCommand("stat /services/web/a" + as("web"))...)
	m.stop()
	m = startMember(t, "one", dir, flags...)
	polltest.Until(t, "the registration is restored", 10*time.Millisecond, 20*time.Second, func() bool {
		code, after, _ := runStrata(splitCommand("stat /services/web/a" + as("web"))...)
		return code == 0 && after != before // the new process has another session
	})
}

func TestACLGrantAddsPermissionsAndCreatesMissingZnodes(t *testing.T) {
	dir := t.TempDir()
	m := startMember(t, "one", dir, "--trust-loopback=false") // for ip identities
	// Without the local token, commands run as they would for an ordinary user.
	if err := os.Remove(peerTokenFileOf(dir, m.addrs["members"])); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	alice := loginArgs(t, "alice")
	expectCommand(t, "set /app/old 1", 0, "")
	expectCommand(t, "acl set -r / auth::cdrwa"+alice, 0, "")
	expectCommand(t, "acl grant ip:127.0.0.1:r /app /config/a/b /services/a"+alice, 0, "")
	expectCommand(t, "acl grant ip:127.0.0.1:w /app"+alice, 0, "")
	expectCommand(t, "acl get /app/old"+alice, 0, ":cdrwa ip:127.0.0.1:rw\n")
	expectCommand(t, "get /config/a/b", 0, "")
	expectCommand(t, "get /services/a", 0, "")
	for _, line := range []string{"get /config/a", "set /services/a 1",
		"acl grant ip:127.0.0.1:a /app", "acl grant ip:127.0.0.1:a /new"} {
		expectCommand(t, line, 1, "permission denied")
	}
	expectCommand(t, "acl grant ip:127.0.0.1:r /first second"+alice, 1, "invalid path")
	expectCommand(t, "get /first"+alice, 3, "")
}

func TestFailedGrantLeavesNoZnodes(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	expectCommand(t, "set /app 1", 0, "")
	expectCommand(t, "acl set /app world:anyone:cdrw", 0, "")
	for _, c := range []struct{ entry, parent, want string }{
		{"x509:web:r", "/config", "x509:CN=web"},
		{"ip:localhost:r", "/config", "ip:10.0.0.0/8"},
		{"auth::r", "/config", "requires --login"},
		{"auth::r", "/services", "requires --login"},
		{"world:anyone:a", "/app", "permission denied"},
	} {
		expectCommand(t, "acl grant "+c.entry+" "+c.parent+"/typo/a", 1, c.want)
		expectCommand(t, "stat "+c.parent+"/typo", 3, "")
	}
	expectCommand(t, "get /app", 0, "1")
}

func TestPermissionErrorNamesCallerIdentities(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent web", 0, "")
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir(), "--tls-dir", "one").addrs["members"])
	t.Setenv("STRATA_MEMBER_TLS_CERT", "web/cert.pem")
	expectCommand(t, "set /app/secret 1"+loginArgs(t, "alice"), 0, "")
	for line, code := range map[string]int{"get /app/secret": 1, "ls -r /app": 0,
		"lock /app/secret -- " + noOpCommand(): 1} {
		if out := expectCommand(t, line, code, "as x509:CN=web"); strings.Contains(out, "--login") {
			t.Errorf("%s: %q advises --login to a caller with a certificate", line, out)
		}
	}
	expectCommand(t, "get /app/secret"+loginArgs(t, "bob"), 1, "as digest:bob and x509:CN=web:")
}
