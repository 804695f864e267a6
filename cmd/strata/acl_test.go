package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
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

// TestLockdownGuide runs the commands in the security guide. Those marked "# denied" must fail.
func TestLockdownGuide(t *testing.T) {
	manual, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	_, guide, _ := strings.Cut(string(manual), "\n## Lock down a cluster\n")
	guide, _, _ = strings.Cut(guide, "\n## ")
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent web --agent other", 0, "")
	m := startMember(t, "one", t.TempDir(), "--key-file", "one/strata.key",
		"--member-tls-cert", "one/cert.pem")
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_MEMBER_TLS_CERT", "web/cert.pem")
	expectCommand(t, "set /services/api policy", 0, "")
	for line := range strings.Lines(guide) {
		line, comment, _ := strings.Cut(line, "#")
		args, isStrata := strings.CutPrefix(line, "    strata ")
		switch {
		case isStrata && strings.Contains(comment, "denied"):
			expectCommand(t, args, 1, "permission denied")
		case isStrata:
			expectCommand(t, args, 0, "")
		case strings.HasPrefix(line, "    "):
			if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", line, err, out)
			}
		}
	}
	expectCommand(t, "get /services/api", 0, "policy")
	expectCommand(t, "set /services/api/a 1", 0, "")
	for _, args := range []string{"get /config/db/password", "set /new 1", "set /locks/x 1",
		"set /services/api/b 1", "rm /services/api/a",
		"set /services/x 1", "set /zookeeper/x 1", "acl set / world:anyone:a"} {
		expectCommand(t, args+" --member-tls-cert other/cert.pem", 1, "permission denied")
	}
	// Large values need system znodes, which a client without rights on /zookeeper must get too.
	if code, _, errs := runWithStdin(strings.Repeat("x", 5<<20), "set", "/locks/large",
		"-"); code != 0 {
		t.Errorf("set a large value: %s", errs)
	}
	write(t, "release.yaml", "name: one\nvalues: {/config/plain: 2}\n")
	expectCommand(t, "config release apply release.yaml --login admin.login", 0, "applied")
}
