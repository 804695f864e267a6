package routing

import (
	"strings"
	"testing"
)

func TestUnfinishedNamesStepOfRouteChange(t *testing.T) {
	from := []Route{{Prefix: "/", Tier: TierStrong}}
	to := []Route{from[0], {Prefix: "/x", Tier: TierEventual}}
	move, closed := newMove(from, to), []string{"/x"}
	for want, s := range map[string]Settings{
		"route change of /x is in progress":         {Routes: from, Closed: closed},
		"move of /x to another tier is in progress": {Routes: from, Closed: closed, Move: move},
		"move of /x has switched the route":         {Routes: to, Move: move},
		"move of /x was abandoned":                  {Routes: from, Move: move},
	} {
		if got := s.Unfinished(); !strings.Contains(got, want) {
			t.Errorf("Unfinished = %q, want it to contain %q", got, want)
		}
	}
	if got := (&Settings{Routes: to}).Unfinished(); got != "" {
		t.Errorf("Unfinished after the move = %q, want none", got)
	}
}
