package main

import (
	"maps"
	"os"
	"path/filepath"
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
		"/config/app" + alice: {1, "draft /config/app/secret: restricted by an ACL"},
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

// writeRelease writes a release file, and returns the command that applies it.
func writeRelease(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "release.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return "config release apply " + file
}

func TestExportWithoutNameIsAppliedRepeatedly(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	expectCommand(t, "set /config/shop/color red", 0, "")
	const draft = "config release draft -r /config/shop"
	expectCommand(t, draft, 0, "name: ")
	expectCommand(t, draft+" --no-versions --name shop", 0, "name: shop\n")
	text := expectCommand(t, draft+" --no-versions", 0, "red")
	if strings.Contains(text, "name") {
		t.Errorf("export = %q, want no name", text)
	}
	edited := func(color string) string { return writeRelease(t, strings.Replace(text, "red", color, 1)) }

	expectCommand(t, edited("blue")+" --name=", 1, "--name is empty")
	for _, color := range []string{"blue", "red", "blue"} {
		expectCommand(t, edited(color)+" --dry-run", 0, "+"+color)
		expectCommand(t, edited(color), 0, "applied ")
	}

	const staged = " --stage 10% --detach"
	expectCommand(t, edited("green")+staged, 1, "a staged release needs a name")
	expectCommand(t, edited("green")+staged+" --dry-run", 1, "a staged release needs a name")
	expectCommand(t, edited("green")+staged+" --name green", 0, "started")
	expectCommand(t, edited("green")+staged+" --name green --dry-run", 0, "+green")
	expectCommand(t, edited("black")+staged+" --name black", 4, "blocked by an unfinished staged release: green")
}

func TestReleaseCommandsPrintProtectedValueOnlyOnRequest(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	alice := loginArgs(t, "alice")
	expectCommand(t, "set /config/open public-1", 0, "")
	expectCommand(t, "set /config/db secret-1"+alice, 0, "")
	expectCommand(t, "set /config/old secret-2"+alice, 0, "")
	change := func(name, text string) string { return writeRelease(t, "name: "+name+"\n"+text) + alice }
	both := change("both", "values: {/config/db: secret-3, /config/open: public-2}\ndelete: [/config/old]")

	for _, c := range []struct {
		command string
		code    int
		want    string
	}{
		{"config release draft /config/db --no-versions" + alice, 1, "--include-protected"},
		{"config release draft /config --recursive" + alice, 1, "/config/db, /config/old: restricted"},
		{"config release draft /config/open /config/missing --no-versions", 0, "public-1"},
		{both + " --dry-run", 0, "+public-2"},
		{both, 0, "/config/db: protected value changes\n"},
		{"config release rollback both" + alice, 0, "/config/old: protected value changes\n"},
		{change("new", "values: {/config/new: secret-4}"), 0, "/config/new: protected value changes\n"},
		{change("gone", "delete: [/config/new]"), 0, "/config/new: protected value is deleted\n"},
		{change("staged", "values: {/config/db: secret-5}") + " --stage 10% --detach", 0, "/config/db: protected"},
	} {
		code, stdout, stderr := runStrata(splitCommand(c.command)...)
		if out := stdout + stderr; code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, "secret-") {
			t.Errorf("%s = %d, %q, want %d, %q and no secret", c.command, code, out, c.code, c.want)
		}
	}
	expectCommand(t, "config release draft /config/db"+alice, 0, "secret-1")
	expectCommand(t, "config release draft /config -r --no-versions --include-protected"+alice, 0, "secret-1")
}

func TestDryRunReportsTakenNameLikeApply(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	const staged, taken = " --stage 10% --detach", "already exists"
	apply := func(name, value string) string {
		return writeRelease(t, "name: "+name+"\nvalues: {/config/"+name+": "+value+"}")
	}
	expectCommand(t, apply("plain", "1"), 0, "applied")
	expectCommand(t, apply("running", "1")+staged, 0, "started")
	expectCommand(t, apply("withdrawn", "1")+staged, 0, "started")
	expectCommand(t, "config release rollback withdrawn", 0, "rolled back")

	for _, c := range []struct {
		command string
		code    int
		want    string
	}{
		{apply("plain", "1"), 0, "no changes"},
		{apply("plain", "1") + staged, 0, "no changes"},
		{apply("plain", "2"), 1, taken},
		{apply("plain", "2") + staged, 1, taken},
		{apply("running", "1") + staged, 0, ""},
		{apply("running", "2") + staged, 1, taken},
		{apply("running", "1") + staged + " --for 1h", 1, taken},
		{apply("withdrawn", "1") + staged, 4, "it was rolled back"},
		{apply("withdrawn", "1"), 1, taken},
		{apply("running", "1"), 1, taken},
	} {
		expectCommand(t, c.command+" --dry-run", c.code, c.want)
		expectCommand(t, c.command, c.code, c.want)
	}
}
