package main

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestRoutesCommandPreviewsAndAppliesChanges(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := startMember(t, "one", dir)
	routes := func(args ...string) (code int, out, errs string) {
		var o, e strings.Builder
		code = run(append(append([]string{"routes"}, args...), "--admin", m.addrs["admin"]), &o, &e)
		return code, o.String(), e.String()
	}
	// Wait until the first leader has stored the routes.
	for code, out := 1, ""; code != 0 || !strings.Contains(out, "since "); {
		if code, out, _ = routes(); t.Context().Err() != nil {
			t.Fatal(out)
		}
	}
	if code, out, errs := routes("set", "/jobs=eventual"); code != 1 ||
		!strings.Contains(out, "/jobs: from the strong to the eventual tier") ||
		!strings.Contains(errs, "--yes") {
		t.Errorf("set without --yes: exit %d, %s %s, want 1 and a preview", code, out, errs)
	}
	if code, _, errs := runWithStdin("", "set", "/tasks/a", "1", "--members",
		m.addrs["members"]); code != 0 {
		t.Fatal(errs)
	}
	if code, _, errs := routes("set", "/tasks=eventual"); code != 1 ||
		!strings.Contains(errs, "--yes --hide") {
		t.Errorf("set over existing znodes: exit %d, %s, want 1 and advice to use --hide",
			code, errs)
	}
	if code, out, errs := routes("set", "/tasks=eventual", "--dry-run"); code != 0 ||
		!strings.Contains(out, "moves 2 znodes") || !strings.Contains(out, "cannot see") {
		t.Errorf("set --dry-run: exit %d, %s %s, want 0 and the effects", code, out, errs)
	}
	if code, out, errs := routes("set", "/tasks=eventual", "--move", "--yes"); code != 0 ||
		!strings.Contains(out, "/tasks      eventual") || strings.Contains(errs, "TreeCache") {
		t.Errorf("set --move: exit %d, %s %s, want /tasks on the eventual tier and no warning",
			code, out, errs)
	}
	for _, format := range []string{"text", "json"} {
		if _, _, errs := routes("set", "/tasks=strong", "--dry-run", "-o", format); !strings.Contains(
			errs, "TreeCache of znodes at or below /tasks") {
			t.Errorf("set back --dry-run -o %s: %s, want a warning about TreeCache", format, errs)
		}
	}
	if code, _, errs := routes("set", "/tasks=strong"); code != 1 ||
		!strings.Contains(errs, "--yes --move") {
		t.Errorf("set back: exit %d, %s, want 1 and advice to use --move", code, errs)
	}
	if code, out, errs := routes("set", "/tasks=strong", "--move", "--yes"); code != 0 ||
		!strings.Contains(out, "moves 2 znodes") || strings.Contains(out, "cannot see") ||
		!strings.Contains(errs, "TreeCache") {
		t.Errorf("set back --move: exit %d, %s %s, want 2 moved znodes and a warning", code, out, errs)
	}
	if code, out, errs := routes("set", "/jobs=eventual", "/config=strong", "--yes"); code != 0 ||
		!strings.Contains(out, "/jobs       eventual") {
		t.Errorf("set --yes: exit %d, %s %s, want /jobs on the eventual tier", code, out, errs)
	}
	if code, _, errs := routes("set", "/jobs"); code != 1 || !strings.Contains(errs,
		"want PREFIX=TIER") {
		t.Errorf("set with an invalid route: exit %d, %s, want 1 and the syntax", code, errs)
	}
	if code, out, errs := routes("remove", "/jobs", "--yes"); code != 0 ||
		strings.Contains(out[strings.Index(out, "PREFIX"):], "/jobs") {
		t.Errorf("remove: exit %d, %s %s, want no route for /jobs", code, out, errs)
	}
}

func TestMovePlanNamesDisabledRules(t *testing.T) {
	startTarget(t)
	expectCommand(t, "config rule set --format json /jobs/a", 0, "")
	expectCommand(t, "config rule set --format json /other", 0, "")
	expectCommand(t, "routes set /jobs=eventual --dry-run -o json", 0, `"disabled_rules"`)
	expectCommand(t, "routes set /jobs=eventual --move --yes", 0, "moved paths:\n  - /jobs/a\n")
}

func TestMemberRestartsWithOutdatedRouteFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags := []string{"--route", "/services=eventual", "--log-level", "warn", joinable}
	var log clustertest.LogBuffer
	const warning = "a configured route differs from the cluster's"
	m := startMember(t, "one", dir, flags...)
	polltest.Until(t, "the routes are stored", 20*time.Millisecond, time.Minute, func() bool {
		_, out, _ := runStrata("routes", "--admin", m.addrs["admin"])
		return strings.Contains(out, "since ")
	})
	expectCommand(t, "routes set /services=strong --move --yes --admin "+m.addrs["admin"], 0,
		"routes changed")
	m.stop()

	m = startMemberWithLog(t, &log, "one", dir, flags...)
	if _, out, _ := runStrata("routes", "--admin", m.addrs["admin"]); strings.Contains(out, "eventual") {
		t.Errorf("routes after the restart = %q, want the cluster's, of which none is eventual", out)
	}

	// A new member is refused, even at its second attempt.
	joining := append([]string{"serve", "--name", "two", "--data-dir", t.TempDir(), "--bind", "127.0.0.1:0",
		"--zk-listen", "", "--admin-listen", "", "--join", m.addrs["members"]}, flags[:4]...)
	for range 2 {
		expectFailureOnLastLine(t, "the configured routes differ from the cluster's", joining...)
	}

	m.stop()
	if got := log.String(); strings.Count(got, warning) != 1 || !strings.Contains(got, "/services=strong") {
		t.Errorf("log = %q, want one warning with the cluster's routes", got)
	}
}
