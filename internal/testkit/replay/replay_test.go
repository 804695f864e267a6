package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/limits"
	"github.com/strata-coord/strata/internal/testkit/replay/overlay"
)

var testSearches = []search{
	{"./a", "first", 3, []string{"TestA"}},
	{"./b", "second", 2, []string{"TestB", "TestC"}},
}

func mustParse(t *testing.T, args string) options {
	t.Helper()
	o, err := parseOptions(strings.Fields(args), testSearches, io.Discard)
	if err != nil {
		t.Fatalf("parse %q: %v", args, err)
	}
	return o
}

// passingOutput is the output of a run of TestA.
func passingOutput(digest uint64, grants int) string {
	return fmt.Sprintf(`time=2000-01-01 level=INFO msg="a log record"
replay: digest %#x after 9 points and 2 pauses
    safety.go:1: TestA checked %d Go grants, 1 losses
--- PASS: TestA (0.01s)
`, digest, grants)
}

// runCampaign runs the first search with the given command line. output simulates a process.
func runCampaign(t *testing.T, args string, output func(seed uint64) string) (*campaign, string) {
	t.Helper()
	var out strings.Builder
	c := &campaign{options: mustParse(t, args), search: testSearches[0], out: &out}
	c.execute = func(seed uint64) (result, error) {
		return parseOutput(output(seed), c.search.tests, nil), nil
	}
	if err := c.run(); err != nil {
		t.Fatal(err)
	}
	return c, out.String()
}

func TestDefaultPauseIsBelowEveryLeaseMargin(t *testing.T) {
	if margin := lease.Margin(0); defaultMaxPause >= margin {
		t.Errorf("defaultMaxPause = %v, want less than %v", defaultMaxPause, margin)
	}
}

func TestFlagsSelectSeeds(t *testing.T) {
	for args, want := range map[string]string{
		"":                       "[1 2 3]",
		"-seed 7":                "[7]",
		"first -seed 7 -seeds 2": "[7 8]",
		"-seed 7 -runs 3 TestA":  "[7 7 7]",
		"-time 90s":              "[1 2]",
	} {
		var seeds []uint64
		faketime.Test(t, func(t *testing.T) {
			runCampaign(t, args, func(seed uint64) string {
				<-time.After(time.Minute)
				seeds = append(seeds, seed)
				return passingOutput(seed, 1)
			})
		})
		if got := fmt.Sprint(seeds); got != want {
			t.Errorf("seeds of %q = %s, want %s", args, got, want)
		}
	}
}

func TestInvalidCommandLineIsRefused(t *testing.T) {
	for _, args := range []string{
		"third", "-seed 0", "-seed x", "-seeds 0", "-time 0s", "-runs 0", "-seeds 1 -time 1s", "-pause -1s",
		"-real sizes,unknown",
	} {
		if _, err := parseOptions(strings.Fields(args), testSearches, io.Discard); err == nil {
			t.Errorf("parse %q succeeded, want an error", args)
		}
	}
}

func TestHelpListsSearches(t *testing.T) {
	var help strings.Builder
	if _, err := parseOptions([]string{"-h"}, testSearches, &help); !errors.Is(err, flag.ErrHelp) {
		t.Errorf("parse -h = %v, want flag.ErrHelp", err)
	}
	if !strings.Contains(help.String(), "Searches: first, second") {
		t.Errorf("usage = %s, want the searches", &help)
	}
}

func TestRepeatCommandKeepsFlagsThatChangeRun(t *testing.T) {
	o := mustParse(t, "-time 1m -trace -pause 5ms -overlay it's.json -real sizes,feeds second -- -second.x=1")
	want := `.ci/replay -seed 9 -pause 5ms -overlay 'it'\''s.json' -real sizes,feeds second -- -second.x=1`
	if got := o.repeatCommand(o.searches[0], 9); got != want {
		t.Errorf("command = %s, want %s", got, want)
	}
}

func TestRunMustPassAndReport(t *testing.T) {
	passing := passingOutput(1, 1)
	want := parseOutput(passing, []string{"TestA"}, nil)
	if want.failure != nil {
		t.Fatalf("failure of a passing run = %v, want nil", want.failure)
	}
	for name, output := range map[string]string{
		"no verdict":   strings.Replace(passing, "--- PASS", "", 1),
		"no coverage":  strings.Replace(passing, "checked", "", 1),
		"no digest":    strings.Replace(passing, "digest", "", 1),
		"skipped seed": passing + "    --- SKIP: TestA/1 (0.00s)\n",
	} {
		if parseOutput(output, []string{"TestA"}, nil).failure == nil {
			t.Errorf("%s: the run passed, want a failure", name)
		}
	}
	if parseOutput(passing, []string{"TestA"}, errors.New("exit status 1")).failure == nil {
		t.Error("a process that has failed passed, want a failure")
	}
}

func TestCoverageIsSummedOverSeeds(t *testing.T) {
	for _, tc := range []struct {
		name, args   string
		grantingSeed uint64
		failures     int
	}{
		{"one seed reaches the subject", "", 2, 0},
		{"no seed reaches it", "", 0, 1},
		{"too few seeds to require it", "-seeds 2", 0, 0},
	} {
		c, _ := runCampaign(t, tc.args, func(seed uint64) string {
			if seed == tc.grantingSeed {
				return passingOutput(seed, 1)
			}
			return passingOutput(seed, 0)
		})
		if len(c.failures) != tc.failures {
			t.Errorf("%s: failures = %q, want %d", tc.name, c.failures, tc.failures)
		}
	}
}

func TestDifferentDigestsOfOneSeedFail(t *testing.T) {
	var runs uint64
	c, _ := runCampaign(t, "-seed 1 -runs 2", func(uint64) string {
		runs++
		return passingOutput(runs, 1)
	})
	if len(c.failures) != 1 {
		t.Errorf("failures = %q, want one for the digests", c.failures)
	}
}

func TestFailurePrintsReportAndOnlyTracePrintsLogs(t *testing.T) {
	failing := func(uint64) string {
		return strings.Replace(passingOutput(1, 1), "--- PASS", "two holders\n--- FAIL", 1)
	}
	for args, wantLogs := range map[string]bool{"-seed 4": false, "-seed 4 -trace": true} {
		c, out := runCampaign(t, args, failing)
		if len(c.failures) != 1 {
			t.Errorf("%s: failures = %q, want one", args, c.failures)
		}
		for _, want := range []string{"two holders", "FAIL digest ", ".ci/replay -seed 4 first"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: output = %s, want it to contain %q", args, out, want)
			}
		}
		if got := strings.Contains(out, "a log record"); got != wantLogs {
			t.Errorf("%s: the output has logs: %t, want %t", args, got, wantLogs)
		}
	}
}

func TestOnlySomeSearchesShrinkLimitsAndFailOnLiveness(t *testing.T) {
	for name, want := range map[string]bool{"order": true, "holders": true, "consensus": false} {
		r := run{search: search{name: name}}
		if got := mustParse(t, "").limits(r.search, 1); (got != "") != want {
			t.Errorf("limits of %s = %q, want some: %t", name, got, want)
		}
		if got := r.arguments(); !slices.Contains(got, fmt.Sprint("-search.safety=", !want)) {
			t.Errorf("arguments of %s = %q, want -search.safety=%t", name, got, !want)
		}
	}
}

func TestReportListsLimitsThatNoSeedHasCrossed(t *testing.T) {
	var out strings.Builder
	all := overlay.Limits()
	c := &campaign{options: mustParse(t, "-seeds 2"), search: search{name: "order"}, out: &out}
	c.execute = func(seed uint64) (result, error) {
		return parseOutput(limits.CrossedPrefix+all[seed]+"\n"+passingOutput(seed, 1), nil, nil), nil
	}
	if err := c.run(); err != nil {
		t.Fatal(err)
	}
	for i, name := range all {
		want := i != 1 && i != 2
		if got := strings.Contains(out.String(), "not crossed: "+name+"\n"); got != want {
			t.Errorf("the report lists %s: %t, want %t", name, got, want)
		}
	}
}
