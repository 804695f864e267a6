package main

import (
	"errors"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestACLCommandsGetAndSetRecursivelyOnEveryTier(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	alice, bob := loginArgs(t, "alice"), loginArgs(t, "bob")
	for _, root := range []string{"/app", "/config/app", "/services/app"} {
		expectCommand(t, "acl get -r "+root, 3, "does not exist")
		expectCommand(t, "set "+root+"/a/b 1", 0, "")
		expectCommand(t, "acl set "+root+" auth::r", 1, "requires --login")
		// The traversal survives both losing and gaining read permission.
		expectCommand(t, "acl set -r -o json "+root+" auth::a"+alice, 0, `"changed":3`)
		expectCommand(t, "acl get "+root, 1, "--login")
		expectCommand(t, "acl set -r -o json "+root+" auth::a world:anyone:cr"+alice, 0,
			`"changed":3`)
		expectCommand(t, "acl get -r "+root, 0, root+"/a/b digest:alice:x:a world:anyone:cr\n")
		expectCommand(t, "set "+root+"/private 1"+bob, 0, "")
		expectCommand(t, "acl get -r "+root, 0, "1 hidden")
		expectCommand(t, "acl set -r "+root+" auth::ra"+alice, 1, "3 changed, 1 denied")
	}
}

// secureTree starts a member with the certificates admin, web and api, and runs the ACL commands of
// the security recipe. Later commands run as admin.
func secureTree(t *testing.T) *member {
	manual, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent admin --agent web --agent api", 0, "")
	m := startMember(t, "one", t.TempDir(), "--tls-dir", "one", "--super-user", "x509:cn=admin",
		"--zk-listen", "127.0.0.1:0")
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_TLS_DIR", "admin")
	expectCommand(t, "acl inherit", 0, "off")
	recipe, _, _ := strings.Cut(string(manual), "\n## Remove an application\n")
	for line := range strings.Lines(recipe) {
		if args, ok := strings.CutPrefix(line, "    strata acl "); ok {
			expectCommand(t, "acl "+args, 0, "")
		}
	}
	return m
}

func TestSecurityRecipeConfinesApplications(t *testing.T) {
	secureTree(t)
	for _, args := range []string{"get /config/api", "set /new 1", "set /locks/x 1", "acl inherit off",
		"set /services/api/b 1", "set /zookeeper/x 1", "acl set / world:anyone:a",
		"acl revoke x509:CN=api /services/web"} {
		expectCommand(t, args+" --tls-dir web", 1, "permission denied")
	}
	// Large values need system znodes, which a client without rights on /zookeeper must get too.
	if code, _, errs := runWithStdin(strings.Repeat("x", 5<<20), "set", "/config/web/large", "-",
		"--tls-dir", "web"); code != 0 {
		t.Errorf("set a large value: %s", errs)
	}
	write(t, "release.yaml", "name: one\nvalues: {/config/web/plain: 2}\n")
	expectCommand(t, "config release apply release.yaml --tls-dir web", 0, "applied")
}

func TestGrantsCoverZooKeeperClientsOnlyWithInheritance(t *testing.T) {
	m := secureTree(t)
	addrs, stop := startAgent(t, "--members", m.addrs["members"], "--tls-dir", "web")
	defer stop()
	web, anonymous := connectZK(t, addrs["clients"]), connectZK(t, m.addrs["clients"])
	create := func(path string) {
		t.Helper()
		if _, err := web.Create(path, []byte("v"), 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatalf("create %s: %v", path, err)
		}
	}
	for _, dir := range []string{"/locks/web", "/services/web", "/config/web"} {
		expectCommand(t, "acl grant x509:cn=api:r "+dir, 0, "")
		create(dir + "/on")
		expectCommand(t, "get --tls-dir api "+dir+"/on", 0, "v")
		expectCommand(t, "set --tls-dir api "+dir+"/on 1", 1, "permission denied")
		for _, c := range []*zk.Conn{web, anonymous} {
			if ok, stat, err := c.Exists(path.Dir(dir)); err != nil || !ok || *stat != (zk.Stat{}) {
				t.Errorf("exists on the parent of %s = %v, %v, %v, want an empty Stat", dir, ok, stat, err)
			}
			if _, _, _, err := c.ExistsW(path.Dir(dir)); !errors.Is(err, zk.ErrNoAuth) {
				t.Errorf("watch the parent of %s: %v, want NoAuth", dir, err)
			}
		}
	}

	expectCommand(t, "acl inherit off", 0, "off")
	expectCommand(t, "status", 0, "strata acl inherit on")
	for _, p := range []string{"/locks/web/off", "/services/web/off"} {
		create(p)
		expectCommand(t, "acl get "+p, 0, p+" world:anyone:cdrwa\n")
	}
	for _, c := range []*zk.Conn{web, anonymous} {
		polltest.Until(t, "exists is denied", 10*time.Millisecond, 30*time.Second, func() bool {
			_, _, err := c.Exists("/locks")
			return errors.Is(err, zk.ErrNoAuth)
		})
	}
}

func TestACLRevokeRemovesOnlyTheNamedPermissions(t *testing.T) {
	secureTree(t)
	expectCommand(t, "acl revoke x509:cn=api:cdw /locks/shared", 0, "1 changed")
	expectCommand(t, "acl get /locks/shared", 0, " x509:CN=api:r x509:CN=web:")
	expectCommand(t, "acl revoke x509:CN=api:rx /", 1, "invalid permissions")
	expectCommand(t, "acl set /config/api x509:CN=api:r", 0, "")
	expectCommand(t, "acl revoke x509:CN=api /", 0, "5 changed")
	expectCommand(t, "acl revoke x509:CN=api /", 0, "0 changed")
	expectCommand(t, "acl get /config/api", 0, "/config/api x509:CN=admin:cdrwa\n")
	expectCommand(t, "ls /services/web --tls-dir api", 1, "permission denied")
	expectCommand(t, "ls /services/web --tls-dir web", 0, "")

	expectCommand(t, "set /private 1"+loginArgs(t, "bob"), 0, "")
	expectCommand(t, "acl grant world:anyone:r /private", 0, "")
	expectCommand(t, "acl revoke digest:bob /private", 0, "world:anyone still grants")
	expectCommand(t, "acl get /private", 0, "/private world:anyone:r\n")
}

func TestInitialACLInheritAppliesOnlyToNewClusters(t *testing.T) {
	dir := t.TempDir()
	m := startMember(t, "one", dir, "--initial-acl-inherit")
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	polltest.Until(t, "inheritance is on", 10*time.Millisecond, 30*time.Second, func() bool {
		out, _ := runCombined("acl", "inherit")
		return out == "on\n"
	})
	expectCommand(t, "routes set /a=readonly --yes --members "+m.addrs["members"], 0, "")
	expectCommand(t, "acl inherit off", 0, "off")
	m.stop()
	at := " --members " + startMember(t, "one", dir, "--initial-acl-inherit").addrs["members"]
	expectCommand(t, "routes set /b=readonly --yes"+at, 0, "") // commits the settings again
	expectCommand(t, "acl inherit"+at, 0, "off")
}
