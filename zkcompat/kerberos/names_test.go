package kerberos

import (
	"strings"
	"testing"
)

// The expected identities are those of ZooKeeper 3.8.0 with the default realm A.
func TestPrincipalsMapToZooKeeperIdentities(t *testing.T) {
	for _, c := range []struct{ rules, remove, principal, want string }{
		{"DEFAULT", "", "hbase/h@A", "hbase/h@A"},
		{"DEFAULT", "host", "hbase/h@A", "hbase@A"},
		{"DEFAULT", "realm", "hbase/h@A", "hbase/h"},
		{"DEFAULT", "host,realm", "hbase/h@A", "hbase"},
		{"DEFAULT", "host,realm", "bob@A", "bob"},
		{"DEFAULT", "host,realm", "hbase/h@B", "hbase/h@B"},
		{"RULE:[2:$1@$0](.*@B)s/@.*// DEFAULT", "host,realm", "hbase/h@B", "hbase"},
		{"RULE:[2:$1@$0](.*@B)s/@.*//DEFAULT", "host,realm", "hbase/h@BB", "hbase/h@BB"},
		{"RULE:[2:$1@$0](rs@A|hm@A)s/.*/hbase/", "", "hm/h@A", "hbase/h@A"},
		{"RULE:[1:$1](a|ab)s/a/x/", "realm", "ab@B", "xb"},
		{"RULE:[1:$1@$0] DEFAULT", "realm", "bob@A", "bob@A"},
		{"RULE:[1:x$1] RULE:[2:$2-$1]", "host,realm", "a/b@B", "b-a"},
		{"RULE:[1:$1]s/o/0/", "realm", "foo@B", "f0o"},
		{"RULE:[1:$1]s/o/0/g", "realm", "foo@B", "f00"},
		{"RULE:[1:$1]s/z/0/", "realm", "foo@B", "foo"},
		{"RULE:[1:$1]s/(f)(o)/$2x$11\\$/", "realm", "foo@B", "oxf1$o"},
		{"RULE:[1:$1]() DEFAULT", "realm", "bob@B", "bob@B"},
	} {
		rules, err := parseRules(c.rules)
		check(t, err)
		m := nameMapper{rules, strings.Contains(c.remove, "host"),
			strings.Contains(c.remove, "realm")}
		name, realm, _ := strings.Cut(c.principal, "@")
		p, err := newPrincipal(strings.Split(name, "/"), realm)
		check(t, err)
		if got := m.identity(p, "A"); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestInvalidRulesAreRejected(t *testing.T) {
	for _, text := range []string{
		"RULE:[:$1]", "RULE:[1:$2]", "RULE:[1:$]", "RULE:[1:$1]s/a/b//L", "DEFAULT,DEFAULT",
		"RULE:[1:$1]s/a(?=b)//", "RULE:[1:$1]s/a/$1/", `RULE:[1:$1]s/a/\/`, "RULE:[1:$1]s/.*/x/g",
		"RULE:[1:$1]([a-z&&[^b]])", "RULE:[1:$1](*)",
	} {
		if _, err := parseRules(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestEmptyIdentityIsRefused(t *testing.T) {
	a := load(t, Config{AuthToLocal: "RULE:[2:$1]s/.*//", RemoveHost: true, RemoveRealm: true})
	expect(t, a, newLogin(), "empty name")
}
