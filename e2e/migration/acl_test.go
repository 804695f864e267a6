//go:build foreign && linux

package migration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
)

var (
	openACL  = zk.WorldACL(zk.PermAll)
	ownerACL = zk.DigestACL(zk.PermAll, "user-bbb", "password")
)

// exercise sends requests below a new protected znode, and returns their results.
func (c *clients) exercise(t *testing.T, parent string) (results []string) {
	record := func(request string, result ...any) {
		results = append(results, request+": "+strings.ReplaceAll(fmt.Sprintln(result...), parent, ""))
	}
	_, err := c.owner.Create(parent, nil, 0, ownerACL)
	check(t, err)
	for _, z := range []struct {
		name  string
		data  []byte
		flags int32
	}{
		{"/empty", nil, 0}, {"/value", []byte("x"), 0}, {"/missing/child", nil, 0},
		{"/lock-", nil, zk.FlagEphemeral | zk.FlagSequence},
	} {
		path, err := c.owner.Create(parent+z.name, z.data, z.flags, openACL)
		record("create "+z.name, path, err)
		if err != nil {
			continue
		}
		_, err = c.anonymous.Sync(path)
		check(t, err)
		acl, _, err := c.anonymous.GetACL(path)
		record("anonymous getACL "+z.name, acl, err)
		_, err = c.anonymous.Set(path, nil, -1)
		record("anonymous set "+z.name, err)
		record("anonymous delete "+z.name, c.anonymous.Delete(path, -1))
	}
	_, err = c.anonymous.Create(parent+"/denied", nil, 0, openACL)
	record("anonymous create", err)
	children, stat, err := c.owner.Children(parent)
	check(t, err)
	slices.Sort(children)
	record("children", children, stat.Cversion, stat.Aversion)
	return results
}

func TestCommandsDeriveACLsAndZooKeeperClientsKeepTheirResults(t *testing.T) {
	binary, ca := strataBinary(t), t.TempDir()
	run(t, binary, "ca", "--dir", ca, "--member", "strata=127.0.0.1", "--agent", "admin")
	e := newEnsemble(t, binary, serverJars(t), layout{voters: 2, flags: withFlags(
		"--member-tls-cert", ca+"/strata/cert.pem", "--member-tls-key", ca+"/strata/key.pem",
		"--member-tls-ca", ca+"/strata/ca.pem", "--super-user", "x509:CN=admin")})
	asAdmin := func(args ...string) {
		t.Helper()
		run(t, binary, append(args, "--members", e.servers[0].quorum, "--tls-dir", ca+"/admin")...)
	}
	c := newClients(t, e)
	want := c.exercise(t, "/zookeeper-before")
	switchTo := func(command string) (output string) {
		t.Helper()
		view := c.view(t)
		output = e.migrate(t, "", command)
		e.awaitAll(t)
		c.expect(t, "the "+command, view)
		return output
	}
	expectResults := func(parent string) {
		t.Helper()
		if got := c.exercise(t, parent); !slices.Equal(got, want) {
			t.Errorf("results below %s:\n%s\nwant\n%s", parent, got, want)
		}
	}
	expectDerived := func(system string) {
		t.Helper()
		for _, path := range []string{"/app/secret/dir", "/app/secret/dir/key"} {
			if acl, _, err := c.owner.GetACL(path); err != nil || !slices.Equal(acl, ownerACL) {
				t.Errorf("%s: ACL of %s = %v, %v, want its parent's", system, path, acl, err)
			}
			if _, _, err := c.anonymous.Get(path); !errors.Is(err, zk.ErrNoAuth) {
				t.Errorf("%s: anonymous get of %s = %v, want ErrNoAuth", system, path, err)
			}
		}
	}

	switchTo("cutover")
	expectResults("/strata")
	asAdmin("set", "/app/secret/dir/key", "value")
	c.view(t) // syncs both clients
	expectDerived("Strata")

	asAdmin("acl", "inherit", "on")
	if out := switchTo("rollback"); !strings.Contains(out, "ACL inheritance is on") {
		t.Errorf("rollback printed %q, want a warning about ACL inheritance", out)
	}
	expectDerived("ZooKeeper")
	expectResults("/zookeeper-after")

	// The setting is now an ordinary znode, which must not take effect again unnoticed.
	e.migrate(t, aclinherit.Path, "cutover")
	check(t, c.owner.Delete(aclinherit.Path, -1))
	switchTo("cutover")
	expectResults("/strata-again")
}
