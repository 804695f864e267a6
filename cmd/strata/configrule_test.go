package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRuleCommandsManageAndEnforceValidation(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	schema := filepath.Join(t.TempDir(), "schema.yaml")
	if err := os.WriteFile(schema, []byte("properties:\n  max: {type: integer, maximum: 100}\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string // separated by |
		code int
		out  string // a substring of stdout
		errs string // a substring of stderr; if empty, stderr must be empty
	}{
		{"config|rule|ls", 0, "", ""},
		{"set|/config/limits/a|max: 200", 0, "", ""},
		{"config|rule|set|/config/limits|--schema|" + schema, 4,
			"/config/limits/a: bad value: line 1: max: maximum: got 200, want 100",
			"correct them first"},
		{"config|rule|set|/config/limits|--schema|" + schema + "|--dry-run|-o|json", 4,
			`{"path":"/config/limits","set":false,"bad":[{"path":"/config/limits/a","line":1,"key":"max","reason":"maximum: got 200, want 100"}]}`, "correct them first"},
		{"config|rule|get|/config/limits", 3, "", "does not exist"},
		{"set|/config/limits/a|max: 10", 0, "", ""},
		{"config|rule|set|/config/limits|--schema|" + schema +
			"|--check|value.max > 1|--message|max is too small", 0, "", ""},
		{"set|/config/limits/a|max: 200", 1, "",
			"strata: put /config/limits/a: bad value: line 1: max: maximum: got 200, want 100 (rule of /config/limits)\n"},
		{"set|/config/limits/a|max: 1", 1, "", "max is too small"},
		{"config|rule|test|/config/limits/a|max: 1", 4, "", "max is too small"},
		{"config|rule|test|/config/limits/a|max: 5", 0, "", ""},
		{"config|rule|ls", 0, "/config/limits  schema, 1 check\n", ""},
		{"config|rule|get|/config/limits", 0, `"cel": "value.max > 1"`, ""},
		{"config|rule|ls|-o|json", 0, `"enforced":true}]`, ""},
		{"config|rule|rm|/config/limits", 0, "", ""},
		{"config|rule|rm|/config/limits", 3, "", "does not exist"},
		{"set|/config/limits/a|max: 200", 0, "", ""},
		{"config|rule|set|/config|--message|x", 1, "", "more --message flags than"},
		{"config|rule|set|/config", 1, "", "the rule is empty"},
	} {
		code, out, errs := runWithStdin("", strings.Split(c.args, "|")...)
		if code != c.code || !strings.Contains(out, c.out) || c.out == "" && out != "" ||
			!strings.Contains(errs, c.errs) || c.errs == "" && errs != "" {
			t.Errorf("%s: exit %d\n%s%s\nwant %d, %q, %q",
				c.args, code, out, errs, c.code, c.out, c.errs)
		}
	}
}
