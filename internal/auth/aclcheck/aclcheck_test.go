package aclcheck

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestWorldReadableACLIsEmptyOrLetsAnyoneRead(t *testing.T) {
	owner := tiers.ACL{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "sasl", ID: "amy"}}
	for _, c := range []struct {
		acl  []tiers.ACL
		want bool
	}{
		{nil, true},
		{[]tiers.ACL{owner, {Perms: tiers.PermRead, Who: tiers.Anyone}}, true},
		{[]tiers.ACL{owner, {Perms: tiers.PermAll &^ tiers.PermRead, Who: tiers.Anyone}}, false},
	} {
		if got := IsWorldReadable(c.acl); got != c.want {
			t.Errorf("IsWorldReadable(%v) = %v, want %v", c.acl, got, c.want)
		}
	}
}
