package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/recipe/confighttp"
)

func TestConfigCommandsListShowAndRollBackVersions(t *testing.T) {
	member := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", member.addrs["members"])
	file := filepath.Join(t.TempDir(), "limits.yaml")
	if err := os.WriteFile(file, []byte("max: 2\nmin: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string // the arguments after "strata config", separated by |
		code int
		out  string // a substring of stdout
		errs string // a substring of stderr; if empty, stderr must be empty
	}{
		{"set|/config/limits|max: 1", 0, "", ""},
		{"set|/config/limits|@" + file + "|-m|more for the sale", 0, "", ""},
		{"get|/config/limits", 0, "max: 2\nmin: 1\n", ""},
		{"get|/config/limits|--version|0", 0, "max: 1", ""},
		{"log|/config/limits", 0, "   more for the sale\n0   ", ""},
		{"diff|/config/limits|0|1", 0, "+max: 2\n+min: 1\n", ""},
		{"diff|/config/limits", 0, "+max: 2\n+min: 1\n", ""},
		{"show|/config/limits", 0, "message  more for the sale\n\n--- version 0\n", ""},
		{"rollback|/config/limits|0|-m|the sale is over", 0,
			"created version 2 of /config/limits with the value of version 0\n", ""},
		{"get|/config/limits", 0, "max: 1", ""},
		{"set|/config/limits|max: 3|-o|json", 0, `{"path":"/config/limits","version":3}`, ""},
		{"log|/config/limits|-o|json", 0, `"message":"the sale is over","size":6}`, ""},
		{"rollback|/config/limits|3", 1, "", "is already the current version"},
		{"rollback|/config/limits|9", 1, "", "version is not in the retained history"},
		{"rollback|/config/limits|first", 1, "", "invalid version"},
		{"log|/config/none", 3, "", "does not exist"},
		{"set|/app/x|1", 0, "", ""},
		{"log|/app/x", 1, "", `"strata routes set /app=strong,history=100,history-age=90d --yes"`},
		{"set|/services/x|1", 0, "", ""},
		{"log|/services/x", 1, "", "reading version history is not supported by this tier (eventual)"},
	} {
		code, out, errs := runWithStdin("",
			append([]string{"config"}, strings.Split(c.args, "|")...)...)
		if code != c.code || !strings.Contains(out, c.out) || c.out == "" && out != "" ||
			!strings.Contains(errs, c.errs) || c.errs == "" && errs != "" {
			t.Errorf("%s: exit %d\n%s%s\nwant %d, %q, %q",
				c.args, code, out, errs, c.code, c.out, c.errs)
		}
	}
	// The HTTP API returns the same history.
	resp, err := http.Get("http://" + member.addrs["admin"] + "/v1/config/log?path=/config/limits")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	var log confighttp.Log
	if err != nil || json.Unmarshal(body, &log) != nil || len(log.Versions) != 4 ||
		log.Versions[1].Message != "the sale is over" ||
		!strings.HasPrefix(log.Versions[0].Who[0], "tag:") || log.Versions[0].Member != "one" {
		t.Errorf("GET /v1/config/log = %s, %v, want 4 versions with messages and authors",
			body, err)
	}
}

func TestConfigCommandsExplainInvalidPaths(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	for line, want := range map[string]string{
		"config set config/a 1":                  "does not begin with a slash",
		"config set /config/a/ 1":                "ends with a slash",
		"config rule set config/a --format json": "does not begin with a slash",
		"config rule test config/a 1":            "does not begin with a slash",
	} {
		expectFailure(t, []string{want, "want an absolute path"}, splitCommand(line)...)
	}
}
