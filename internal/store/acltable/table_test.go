package acltable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// longACL returns a new copy of an open ACL with n further entries, which differ for each variant.
func longACL(n, variant int) []tiers.ACL {
	acl := []tiers.ACL{tiers.OpenACL[0]}
	for i := range n {
		who := tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("user%d:%028d", i, variant)}
		acl = append(acl, tiers.ACL{Perms: tiers.PermRead, Who: who})
	}
	return acl
}

func TestTableKeepsOneInstanceUntilItsLastRelease(t *testing.T) {
	for _, entries := range []int{1, 100} {
		var table Table
		list := table.Compile(longACL(entries, 0))
		if got := table.Share(longACL(entries, 0)); &got[0] != &list.Entries[0] {
			t.Errorf("%d entries: Share(an equal ACL) = a copy, want the instance", entries)
		}
		table.Adopt(list)
		for _, other := range [][]tiers.ACL{nil, longACL(entries, 1), list.Entries[:entries]} {
			if got := table.Find(other); got != nil {
				t.Errorf("%d entries: Find(another ACL) = %v, want nil", entries, got)
			}
		}

		for refs := 3; refs > 0; refs-- {
			if got, want := table.Bytes(), Footprint(list.Entries); got != want {
				t.Errorf("%d entries: Bytes() with %d references = %d, want %d", entries, refs, got, want)
			}
			table.Release(longACL(entries, 0))
		}
		if table.Bytes() != 0 || len(table.byHash)+len(table.byAddress) != 0 {
			t.Errorf("%d entries: table after the last release = %+v, want it empty", entries, table)
		}
	}
}

func TestUsageCountsEachLargeACLOnce(t *testing.T) {
	longName := []tiers.ACL{{Who: tiers.Identity{Scheme: "sasl", ID: strings.Repeat("x", 1000)}}}
	for _, large := range []*access.List{access.New(longACL(100, 0)), access.New(longName)} {
		var u Usage
		lists := []*access.List{nil, access.New(longACL(1, 0)), large, large}
		for _, list := range lists {
			u.Add(list)
		}
		for i, list := range lists {
			if got, want := u.Bytes(), Footprint(large.Entries); got != want {
				t.Errorf("Bytes() after %d removals = %d, want %d", i, got, want)
			}
			u.Remove(list)
		}
		if got := u.Bytes(); got != 0 {
			t.Errorf("Bytes() without references = %d, want 0", got)
		}
	}
}
