package datadir

import (
	"testing"
	"time"
)

func TestLineageSupersedesAncestorsAndEarlierAttempts(t *testing.T) {
	at := func(second int64, ancestors ...string) Lineage { return Lineage{ancestors, time.Unix(second, 0)} }
	for name, c := range map[string]struct {
		successor, other Lineage
		want             bool
	}{
		"descendant":                   {at(1, "other"), Lineage{}, true},
		"descendant with a late clock": {at(1, "parent", "other"), at(2, "first"), true},
		"later attempt":                {at(2, "lost"), at(1, "lost"), true},
		"earlier attempt":              {at(1, "lost"), at(2, "lost"), false},
		"unrelated":                    {at(2, "lost"), at(1, "first"), false},
		"bootstrapped":                 {Lineage{}, Lineage{}, false},
	} {
		if got := c.successor.Supersedes("other", c.other); got != c.want {
			t.Errorf("%s: Supersedes() = %v, want %v", name, got, c.want)
		}
	}
}
