package main

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func TestRecursiveDraftExportsPersistentValues(t *testing.T) {
	address := startMember(t, "one", t.TempDir()).addrs["members"]
	t.Setenv("STRATA_MEMBERS", address)
	client, err := agent.Open(t.Context(), agent.Config{Members: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	want := map[string]string{
		"/config/app/a": "1", "/config/app/a/b": "2", "/config/app/dir/empty": "",
	}
	for path, value := range want {
		if _, err := client.Put(t.Context(), path, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := client.Put(t.Context(), "/config/app/tmp/ttl", []byte("1"), data.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	session, err := client.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, err = tiers.Do(t.Context(), session.Tier(), tiers.Txn{Session: session.ID(), Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/config/app/tmp/owned", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
	}})
	if err != nil {
		t.Fatal(err)
	}
	draft := func(args string) (code int, stdout, stderr string) {
		return runWithStdin("", splitCommand("config release draft -r "+args)...)
	}

	for flag, versions := range map[string]bool{"": true, "--no-versions": false} {
		code, text, stderr := draft("/config/app/ /config/app/a " + flag)
		r, err := release.Parse([]byte(text), nil)
		if code != 0 || stderr != "" || err != nil {
			t.Fatalf("draft %s = %d, %q, %v, want a file and no warning", flag, code, stderr, err)
		}
		got := make(map[string]string)
		for _, c := range r.Changes {
			got[c.Path] = string(c.Value)
			if (c.Base != nil) != versions {
				t.Errorf("draft %s: version of %s = %v, want one: %v", flag, c.Path, c.Base, versions)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("draft %s = %q, want %q", flag, got, want)
		}
		_, out, stderr := runWithStdin(text, "config", "release", "apply", "-")
		if out != "no changes\n" {
			t.Errorf("apply = %q, %q, want no changes", out, stderr)
		}
	}

	alice := loginArgs(t, "alice")
	expectCommand(t, "set /config/app/secret 1"+alice, 0, "")
	for args, c := range map[string]struct {
		code int
		want string
	}{
		"/config/app" + alice: {0, "warning: /config/app/secret is restricted"},
		"/config/app":         {1, "read /config/app/secret: "},
		"/config/app/tmp":     {1, "found no values"},
		"/config/missing":     {3, "/config/missing"},
		"/services":           {1, "readonly or the strong tier"},
		"/":                   {1, "name other subtrees"},
	} {
		code, text, stderr := draft(args)
		if code != c.code || !strings.Contains(stderr, c.want) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("draft %s = %d, %q, want %d and one line with %q", args, code, stderr, c.code, c.want)
		}
		if code != 0 && text != "" {
			t.Errorf("draft %s printed %q despite its failure", args, text)
		}
	}
}
