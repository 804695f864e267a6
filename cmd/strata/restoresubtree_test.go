package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRestorePathUndoesRecursiveDelete(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"))
	members, admin := " --members "+m.addrs["members"], " --admin "+m.addrs["admin"]
	file := filepath.Join(t.TempDir(), "b")
	expectCommand(t, "set /app/db/password hunter2"+members, 0, "")
	expectCommand(t, "set /app/\u202eflag saved"+members, 0, "")
	expectCommand(t, "backup "+file+admin, 0, "")
	expectCommand(t, "rm -r /app"+members, 0, "")
	expectCommand(t, "set /later kept"+members, 0, "")
	restore := "restore " + file + admin

	code, stdout, stderr := runStrata(splitCommand(restore + " --path /app --dry-run")...)
	if code != 0 || !strings.Contains(stderr, m.addrs["admin"]) {
		t.Fatalf("dry run: exit %d, stderr %q; want 0 and the cluster", code, stderr)
	}
	for _, want := range []string{"create     /app/db/password", `"/app/\u202eflag"`,
		"world:anyone:cdrwa  on /app and 3 more", "4 created"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("dry run = %q, want it to contain %q", stdout, want)
		}
	}
	if strings.Contains(stdout+stderr, "hunter2") {
		t.Errorf("dry run = %q, want no values", stdout+stderr)
	}

	expectCommand(t, "set /app/db/password changed"+members, 0, "")
	expectCommand(t, restore+" --path /app", 0, "keep       /app/db/password  differs in data")
	expectCommand(t, "get /app/db/password"+members, 0, "changed")
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	args := splitCommand("restore - --path /app --overwrite -o json" + admin)
	if code, _, stderr := runWithStdin(string(raw[:len(raw)-1]), args...); code != 1 ||
		!strings.Contains(stderr, "truncated") {
		t.Errorf("restore of a truncated backup: exit %d, %s; want 1 and the cause", code, stderr)
	}
	if code, stdout, stderr := runWithStdin(string(raw), args...); code != 0 ||
		!strings.Contains(stdout, `"overwritten":1`) {
		t.Errorf("restore --overwrite: exit %d, %s%s; want one overwritten znode", code, stdout, stderr)
	}
	expectCommand(t, "get /app/db/password"+members, 0, "hunter2")

	for flags, want := range map[string]string{
		"":                         "--path PREFIX",
		"--yes --dry-run":          "require --path",
		"--yes --overwrite":        "require --path",
		"--yes --path ''":          "--path is empty",
		"--path /":                 "--yes",
		"--path /app/ --overwrite": "ends with a slash",
		"--path /other":            "no persistent znode",
		"--path /zookeeper":        "full restore",
		"--path /app --no-wait":    "omit --no-wait",
		"--path /app --data-dir x": "running cluster",
	} {
		expectCommand(t, restore+" "+flags, 1, want)
	}
	expectCommand(t, "get /later"+members, 0, "kept")
}
