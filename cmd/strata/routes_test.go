package main

import (
	"strings"
	"testing"
)

// TestRoutesCommand changes the routes of a cluster of one.
func TestRoutesCommand(t *testing.T) {
	dir := t.TempDir()
	m := startMember(t, "one", dir)
	strata := func(args ...string) (code int, out, errs string) {
		var o, e strings.Builder
		code = run(append(append([]string{"routes"}, args...), "--admin", m.addrs["admin"]), &o, &e)
		return code, o.String(), e.String()
	}
	// the first leader decides them in a moment
	for code, out := 1, ""; code != 0 || !strings.Contains(out, "since "); {
		if code, out, _ = strata(); t.Context().Err() != nil {
			t.Fatal(out)
		}
	}
	if code, out, errs := strata("set", "/jobs=eventual"); code != 1 ||
		!strings.Contains(out, "/jobs: from the strong to the eventual tier") ||
		!strings.Contains(errs, "--yes") {
		t.Errorf("without --yes: %d %s %s", code, out, errs)
	}
	if code, _, errs := command("", "set", "/tasks/a", "1", "--members",
		m.addrs["members"]); code != 0 {
		t.Fatal(errs)
	}
	if code, _, errs := strata("set", "/tasks=eventual"); code != 1 ||
		!strings.Contains(errs, "--yes --hide") {
		t.Errorf("with a znode in the way: %d %s", code, errs)
	}
	if code, out, errs := strata("set", "/tasks=eventual", "--dry-run"); code != 0 ||
		!strings.Contains(out, "moves 2 znodes") || !strings.Contains(out, "cannot see") {
		t.Errorf("a dry run: %d %s %s", code, out, errs)
	}
	if code, out, errs := strata("set", "/tasks=eventual", "--move", "--yes"); code != 0 ||
		!strings.Contains(out, "/tasks      eventual") {
		t.Errorf("a move: %d %s %s", code, out, errs)
	}
	if code, out, errs := strata("set", "/jobs=eventual", "/config=strong", "--yes"); code != 0 ||
		!strings.Contains(out, "/jobs       eventual") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, _, errs := strata("set", "/jobs"); code != 1 || !strings.Contains(errs,
		"want PREFIX=TIER") {
		t.Errorf("a bad route: %d %s", code, errs)
	}
	if code, out, errs := strata("remove", "/jobs", "--yes"); code != 0 ||
		strings.Contains(out[strings.Index(out, "PREFIX"):], "/jobs") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}
