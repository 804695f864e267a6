package availability

import (
	"strings"
	"testing"
)

func TestDeployIsComparedByLibrary(t *testing.T) {
	good := func(library string) serviceResult {
		return serviceResult{Library: library, During: shares{60, 90, 90}, After: shares{100, 90, 90}}
	}
	slowCurator := good(curator)
	slowCurator.During.Reached = 50
	theirs := []result{{Services: []serviceResult{slowCurator, good(kazoo)}}}
	for _, test := range []struct {
		library string
		change  func(*serviceResult)
		want    string
	}{
		{curator, func(s *serviceResult) { s.During.Reached = 50 }, ""},
		{kazoo, func(s *serviceResult) { s.During.Reached, s.After.Reached = 50, 50 }, "reached"},
		{kazoo, func(s *serviceResult) { s.Agent, s.After.Listed = true, 50 }, "listed"},
		{kazoo, func(s *serviceResult) { s.LostCandidates.N, s.ExactMillis = 1, 9000 }, "sessions convergence"},
		{dnsAPI, func(s *serviceResult) { s.During.Reached = 50 }, "reached"},
		{goAPI, func(s *serviceResult) { s.During.Listed, s.LostCandidates.N = 50, 1 }, "listed"},
	} {
		s := good(test.library)
		test.change(&s)
		ours := []result{{Services: []serviceResult{s}}}
		if got := strings.Join(deployDeficits(ours, theirs), " "); got != test.want {
			t.Errorf("deficits of %+v = %q, want %q", s, got, test.want)
		}
	}
}
