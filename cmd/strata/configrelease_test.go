package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func TestReleaseCommandsDraftApplyAndRollBack(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	// A new cluster starts to record history shortly after it becomes ready.
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{os.Getenv("STRATA_MEMBERS")}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	polltest.Until(t, "the route keeps history", 10*time.Millisecond, time.Minute, func() bool {
		_, err := a.Tier().Read(t.Context(), tiers.Query{Path: "/config", Want: tiers.WantHistory})
		return !errors.Is(err, tiers.ErrNoHistory)
	})
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	write("nginx.conf", "listen 80;\n")
	sale := write("sale.yaml",
		"name: sale\nmessage: more\nvalues:\n  /config/limits: 500\n  /config/app: {a: 1}\n"+
			"files: {/config/nginx: nginx.conf}\ndelete: [/config/banner]\n")
	for _, c := range []struct {
		args string // separated by |
		code int
		out  string // a substring of stdout
		errs string // a substring of stderr; if empty, stderr must be empty
	}{
		{"config|release|log", 0, "", ""},
		{"config|release|status", 3, "", "no such release"},
		{"set|/config/limits|100", 0, "", ""},
		{"set|/config/banner|hello", 0, "", ""},
		{"config|release|apply|" + sale + "|--dry-run", 0,
			"--- /config/limits\n+++ /config/limits\n@@ -1 +1 @@\n-100\n", ""},
		{"get|/config/limits", 0, "100", ""},
		{"config|release|apply|" + sale, 0, "applied sale\n", ""},
		{"get|/config/nginx", 0, "listen 80;\n", ""},
		{"get|/config/app", 0, "{a: 1}\n", ""},
		{"get|/config/banner", 3, "", "does not exist"},
		{"config|release|apply|" + sale, 0, "no changes\n", ""},
		{"config|release|log", 0, "  more\n", ""},
		{"config|release|diff|sale", 0, "+++ /dev/null\n@@ -1 +0,0 @@\n-hello", ""},
		{"config|release|status", 0, "  /config/limits  changed to version 1\n", ""},
		{"set|/config/limits|7", 0, "", ""},
		{"config|release|status|sale", 0,
			"  /config/limits  changed to version 1, now at version 2", ""},
		{"config|release|rollback|sale", 4, "", "/config/limits is at version 2, not 1"},
		{"config|release|apply|" + sale, 1, "+500", "choose another name with --name"},
		{"set|/config/limits|500", 0, "", ""},
		{"config|release|apply|" + sale + "|-m|x|-o|json", 0,
			`{"name":"sale","message":"x","applied":false,"changes":[]}`, ""},
		{"config|release|rollback|none", 3, "", "no such release"},
		{"config|release|apply|" + write("bad.yaml", "name: b\nvalue: {}"), 1, "",
			"line 2: value: unknown field"},
	} {
		code, out, errs := runWithStdin("", strings.Split(c.args, "|")...)
		if code != c.code || !strings.Contains(out, c.out) || c.out == "" && out != "" ||
			!strings.Contains(errs, c.errs) || c.errs == "" && errs != "" {
			t.Errorf("%s: exit %d\n%s%s\nwant %d, %q, %q",
				c.args, code, out, errs, c.code, c.out, c.errs)
		}
	}
	// A draft is rejected if its values have changed since it was created.
	_, text, _ := runWithStdin("", "config", "release", "draft", "/config/limits", "/config/next",
		"--name", "two")
	draft := write("draft.yaml", strings.Replace(text, "500", "600", 1))
	if _, out, errs := runWithStdin("", "config", "release", "apply", draft, "-o",
		"json"); !strings.Contains(out, `"applied":true`) {
		t.Errorf("apply the draft\n%s\n= %s%s, want it applied", text, out, errs)
	}
	if code, _, errs := runWithStdin("", "config", "release", "apply", draft, "--name",
		"three"); code != 4 ||
		!strings.Contains(errs, "(release two)") {
		t.Errorf("apply an outdated draft: exit %d, %s, want 4 and the conflicting release",
			code, errs)
	}
	if code, out, errs := runWithStdin("", "config", "release", "rollback", "two"); code != 0 ||
		!strings.Contains(out, "applied two-undone") || errs != "" {
		t.Errorf("rollback: exit %d, %s%s, want 0, release two-undone and no notice", code, out, errs)
	}
	runWithStdin("", "config", "release", "apply", write("new.yaml", "name: new\nvalues: {/config/new: 1}"))
	for _, flags := range []string{"--dry-run", "-o json"} {
		code, out, errs := runWithStdin("", splitCommand("config release rollback new "+flags)...)
		if code != 0 || strings.Contains(out, "synced files") || !strings.Contains(errs, "synced files") {
			t.Errorf("rollback of a new value with %s: exit %d, stdout %q, stderr %q, want 0 and a notice on stderr",
				flags, code, out, errs)
		}
	}
}

func TestReleaseCommandsStartAndWithdrawStagedRelease(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	file := filepath.Join(t.TempDir(), "sale.yaml")
	if err := os.WriteFile(file, []byte("name: sale\nmessage: more\nvalues: {/config/limits: 500}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	inFile := filepath.Join(t.TempDir(), "staged.yaml")
	if err := os.WriteFile(inFile, []byte("name: staged\nvalues: {/config/limits: 500}\nstage: [10%, zone=b]\nfor: 1m\nwhile: errors\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string // separated by |
		code int
		out  string // a substring of stdout
		errs string // a substring of stderr; if empty, stderr must be empty
	}{
		{"apply|" + file + "|--stage|0%", 1, "", "above 0%"},
		{"apply|" + file + "|--stage|1%,10%,100%|--detach", 1, "", "--stage 1% --stage 10%"},
		{"apply|" + file + "|--for|1m|--dry-run", 1, "", "require --stage"},
		{"apply|" + file + "|--for|0s", 1, "", "too short"},
		{"apply|" + file + "|--dry-run", 0, "+500", ""},
		{"apply|" + file + "|--watch-service|/services/a", 1, "", "--stage"},
		{"apply|" + file + "|--stage|10%|--while|errors", 1, "", "such as errors<0.01"},
		{"apply|" + inFile, 1, "", "such as errors<0.01"},
		{"apply|" + inFile + "|--while|errors<0.01|--detach", 0, "  started by ", ""},
		{"status", 0, "  10%, zone=b, then all hosts; each stage lasts 1m0s, while errors<0.01\n",
			""},
		{"rollback|staged", 0, "rolled back staged release staged\n", ""},
		{"apply|" + file + "|--stage|10%|--dry-run", 0, "+500", ""},
		{"apply|" + file + "|--stage|10%|--stage|zone=b|--detach", 0, "  started by ", ""},
		{"apply|" + file + "|--stage|10%|--stage|zone=b|--detach", 0, "  started by ", ""},
		{"apply|" + file + "|--stage|10%|--detach", 1, "", "another message: a release with this name already exists: choose another name with --name"},
		{"apply|" + file + "|--stage|10%|--name|other", 4, "",
			"blocked by an unfinished staged release: sale"},
		{"status", 0, "sale  gathering  more\n  10%, zone=b, then all hosts; each stage lasts 5m0s\n  /config/limits\n", ""},
		{"diff|sale", 0, "+500", ""},
		{"diff|staged", 3, "", "was rolled back"},
		{"pause|sale", 0, "sale is paused\n", ""},
		{"pause|sale", 4, "", "in state \"paused\" (paused by "},
		{"resume|sale", 0, "sale is gathering\n", ""},
		{"resume|none", 3, "", "no such staged release"},
		{"log", 0, "  not released: ", ""},
		{"status|sale|-o|json", 0, `"stages":["10%","zone=b"]`, ""},
		{"rollback|sale|--dry-run", 0, "would be rolled back", ""},
		{"rollback|sale", 0, "rolled back staged release sale\n", ""},
		{"apply|" + file + "|--stage|10%|--stage|zone=b", 4, "", "was rolled back, and is not delivered again"},
		{"rollback|sale", 4, "", "already rolled back (withdrawn by "},
		{"status|sale", 0, "  withdrawn by ", ""},
	} {
		args := append([]string{"config", "release"}, strings.Split(c.args, "|")...)
		code, out, errs := runWithStdin("", args...)
		if code != c.code || !strings.Contains(out, c.out) || !strings.Contains(errs, c.errs) ||
			c.errs == "" && errs != "" {
			t.Errorf("%s: exit %d\n%s\n%s\nwant %d, %q, %q", c.args, code, out, errs, c.code, c.out,
				c.errs)
		}
	}

	// A command that waits for a staged release reports why it was rolled back.
	done := make(chan string)
	go func() {
		code, out, errs := runWithStdin("", "config", "release", "apply", file, "--name", "two",
			"--stage", "10%")
		done <- fmt.Sprint(code, out, errs)
	}()
	for code := 3; code == 3; {
		code, _, _ = runWithStdin("", "config", "release", "rollback", "two")
	}
	if got := <-done; !strings.HasPrefix(got, "4") || !strings.Contains(got, "  withdrawn by ") {
		t.Errorf("apply = %s, want exit 4 and the reason for the rollback", got)
	}
}

func TestStagedReleaseCommandsHonorJSONOutput(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	expectCommand(t, "set /config/a 1", 0, "")
	// A new cluster starts to record history shortly after it becomes ready.
	polltest.Until(t, "the route keeps history", 10*time.Millisecond, time.Minute, func() bool {
		code, _, _ := runStrata("config", "log", "/config/a")
		return code == 0
	})

	for _, c := range []struct{ line, value, want string }{
		{"apply - --stage 10%", "1", `"applied":false,"changes":[]`},
		{"apply - --stage 10% --dry-run", "2", `"applied":false,"changes":[{"path":"/config/a"`},
		{"apply - --stage 10% --detach", "2", `"stages":["10%"]`},
		{"rollback sale --dry-run", "", `"stages":["10%"]`},
	} {
		code, out, errs := runWithStdin("name: sale\nvalues: {/config/a: "+c.value+"}",
			splitCommand("config release "+c.line+" -o json")...)
		if code != 0 || !json.Valid([]byte(out)) || !strings.Contains(out, c.want) {
			t.Errorf("%s: exit %d, %q, %q, want JSON with %s", c.line, code, out, errs, c.want)
		}
	}
}
