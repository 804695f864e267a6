package admin

import (
	"slices"
	"testing"
	"time"
)

func TestRefusalsYieldOneCommandPerDirectory(t *testing.T) {
	now := time.Now()
	refusal := func(directory, operation string) Refusal {
		return Refusal{Directory: directory, Operation: operation, Clients: []string{"web"},
			Requests: 2, Last: now, Remedy: "move " + directory}
	}
	s := Status{Refusals: []Refusal{refusal("/a", "lock"), refusal("/a", "multi"), refusal("/b", "lock")}}
	const requests = " requests from web (2 in total, last 0s ago); "
	want := []string{
		"the eventual route of /a refused lock" + requests + "refused multi" + requests + "a move briefly disconnects all ZooKeeper clients, and refused ones may need a restart; run: move /a",
		"the eventual route of /b refused lock" + requests + "a move briefly disconnects all ZooKeeper clients, and refused ones may need a restart; run: move /b",
	}
	if got := s.warnings(now); !slices.Equal(got, want) {
		t.Errorf("warnings = %q, want %q", got, want)
	}
}
