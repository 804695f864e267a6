//go:build integration || long

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/e2e/ports"
)

// A container's working directory is its volume, and its host name changes at every run.
func TestDefaultNameAndDataDirFollowExistingData(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	expect := func(wantDir, wantName string, args ...string) {
		t.Helper()
		s, _, err := parse(t, "", args...)
		if err != nil || s.DataDir != wantDir || s.Name != wantName {
			t.Errorf("%v: directory %q, name %q, error %v; want %q, %q", args, s.DataDir, s.Name,
				err, wantDir, wantName)
		}
	}
	t.Chdir(t.TempDir())
	expect("strata-data", host)
	startMember(t, "3f2a9c01", "strata-data").stop()
	expect("strata-data", "3f2a9c01")
	expect("strata-data", "other", "--name", "other")
	expect("strata-data", host, "--join", "127.0.0.1:1")

	t.Chdir("strata-data")
	expect(".", "3f2a9c01")
	expect("elsewhere", host, "--data-dir", "elsewhere")

	startMember(t, "8b71de02", "strata-data").stop()
	if _, _, err := parse(t, ""); err == nil || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("parse() with two data directories = %v, want an error that names --data-dir",
			err)
	}
	expect("strata-data", "8b71de02", "--data-dir", "strata-data")
}

func TestCACommandReportsWhetherItGeneratedClusterKey(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir old --member one --years 20", 0, "a new cluster key")
	expectCommand(t, "ca --dir old --member two --years 40", 0, "extended")
	code, out, errs := runStrata("ca", "--dir", "new", "--key-file", "old/ca/strata.key",
		"--member", "one")
	if code != 0 || strings.Contains(out, "new cluster key") {
		t.Errorf("ca --key-file: exit code %d: %s%s, want 0 without a new cluster key",
			code, out, errs)
	}
}

func TestClientsCanGrantAccessToAgentCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one --agent web --agent other", 0, "")
	m := startMember(t, "one", t.TempDir(), "--key-file", "one/strata.key",
		"--member-tls-cert", "one/cert.pem", "--zk-listen", "127.0.0.1:0")
	client, _, err := zk.Connect([]string{m.addrs["clients"]}, 30*time.Second,
		zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	acl := []zk.ACL{{Perms: zk.PermAll, Scheme: "x509", ID: "CN=web"}}
	if _, err := client.Create("/a", []byte("secret"), 0, acl); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	expectCommand(t, "get /a --member-tls-cert web/cert.pem", 0, "secret")
	expectCommand(t, "get /a --member-tls-cert other/cert.pem", 1, "permission denied")
}

func TestCommandReportsFormingCluster(t *testing.T) {
	t.Parallel()
	var addrs [2]string
	for i := range addrs {
		var err error
		if addrs[i], err = ports.Free(); err != nil {
			t.Fatal(err)
		}
	}
	node, err := coord.Open(t.Context(), coord.Config{Name: "one", Bind: addrs[0], Join: addrs[:],
		Dir: filepath.Join(t.TempDir(), "one"), BootstrapExpect: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	expectFailure(t, []string{"a member is running", "forming", "waiting"},
		"get", "/a", "--members", addrs[0])
}

// If the default address refuses a command's connection, but a member runs on this host, the error
// gives that member's address and the flag needed to connect.
func TestDefaultAddressErrorNamesLocalMember(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one", 0, "")
	m := startMember(t, "one", t.TempDir(), "--key-file", "one/strata.key",
		"--member-tls-cert", "one/cert.pem")
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	got := cli.ExplainDefaultRefused(t.Context()).Error()
	for _, want := range []string{"one is running", m.addrs["members"], "--member-tls-cert"} {
		if !strings.Contains(got, want) {
			t.Errorf("error %q lacks %q", got, want)
		}
	}
}
