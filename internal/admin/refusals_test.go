package admin

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
)

func TestRefusalsYieldOneCommandPerDirectory(t *testing.T) {
	now := time.Now()
	refusal := func(directory, operation string) coord.Refusal {
		return coord.Refusal{Directory: directory, Operation: operation, Clients: []string{"web"},
			Requests: 2, Last: now, Remedy: "move " + directory}
	}
	s := Status{Refusals: []coord.Refusal{refusal("/a", "lock"), refusal("/a", "multi"), refusal("/b", "lock")}}
	const requests = " requests from web (2 in total, last 0s ago); "
	want := []string{
		"the eventual route of /a refused lock" + requests + "refused multi" + requests + "a move briefly disconnects all ZooKeeper clients, and refused ones may need a restart; run: move /a",
		"the eventual route of /b refused lock" + requests + "a move briefly disconnects all ZooKeeper clients, and refused ones may need a restart; run: move /b",
	}
	if got := s.warnings(now); !slices.Equal(got, want) {
		t.Errorf("warnings = %q, want %q", got, want)
	}
}

func TestRedactedStatusReportsProblemsWithoutTheirPaths(t *testing.T) {
	files := []File{{File: "a", From: "/secret", Problem: "read /secret"}, {File: "b", From: "/secret"}}
	s := Status{Lagging: true, Files: files, Refusals: []coord.Refusal{{Directory: "/services/secret"}}}
	s.Warnings = s.warnings(time.Now())
	s.redact(time.Now())

	if want := []File{{File: "a", Problem: needsOperator}, {File: "b"}}; !slices.Equal(s.Files, want) {
		t.Errorf("Files = %+v, want %+v", s.Files, want)
	}
	if len(s.Warnings) != 2 || !strings.HasSuffix(s.Warnings[1], needsOperator) {
		t.Errorf("Warnings = %q, want one about the lag, and one about the refusals without details", s.Warnings)
	}
	if files[0].From != "/secret" {
		t.Errorf("the shared Files = %+v, want them unchanged", files)
	}
}

func TestMetricsSumRefusalsByRoute(t *testing.T) {
	got := refusalsByRoute(&Status{Routes: []coord.Route{{Prefix: "/"}, {Prefix: "/services"}}, Refusals: []coord.Refusal{
		{Directory: "/services/a", Operation: "multi", Requests: 1},
		{Directory: "/services/b", Operation: "multi", Requests: 2},
		{Directory: "/services/b", Operation: "lock", Requests: 4, Tolerated: true},
	}})
	if want := map[[2]string]int64{{"/services", "multi"}: 3}; !maps.Equal(got, want) {
		t.Errorf("refusalsByRoute() = %v, want %v", got, want)
	}
}

func TestFailingRegistrationIsEscapedAndShownOnlyToOperators(t *testing.T) {
	s := Status{FailingRegistrations: []FailingRegistration{
		{Service: "/services/secret", ID: "a:1", Reason: "down\n\x1b[2J"},
	}}
	s.Warnings = s.warnings(time.Now())
	want := []string{`instance "a:1" of "/services/secret" is failing: "down\n\x1b[2J"`}
	if !slices.Equal(s.Warnings, want) {
		t.Errorf("Warnings = %q, want %q", s.Warnings, want)
	}

	s.redact(time.Now())
	want = []string{"instances in the services setting are failing; " + needsOperator}
	if !slices.Equal(s.Warnings, want) || s.FailingRegistrations != nil {
		t.Errorf("redacted status has %q and %v, want only %q", s.Warnings, s.FailingRegistrations, want)
	}
	if s.FailingRegistrationsHidden != 1 {
		t.Errorf("FailingRegistrationsHidden = %d, want 1", s.FailingRegistrationsHidden)
	}
}
