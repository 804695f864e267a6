package revert

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestIntersectGrantsOnlyWhatBothACLsGrant(t *testing.T) {
	entry := func(scheme, id string, perms tiers.Perm) tiers.ACL {
		return tiers.ACL{Perms: perms, Who: tiers.Identity{Scheme: scheme, ID: id}}
	}
	const r, rw = tiers.PermRead, tiers.PermRead | tiers.PermWrite
	type acl = []tiers.ACL
	web, api := entry("x509", "CN=web", rw), entry("x509", "CN=api", rw)
	apiReads, public := entry("x509", "CN=api", r), entry("world", "anyone", r)
	me, ann := entry("digest", "me:hash", tiers.PermAll), entry("digest", "ann:hash", r)
	subnet := entry("ip", "10.1.0.0/16", r)
	for name, tc := range map[string]struct{ stored, current, want acl }{
		"revoked":            {acl{web, api}, acl{web}, acl{web}},
		"partly revoked":     {acl{api}, acl{apiReads}, acl{apiReads}},
		"granted since":      {acl{web}, acl{web, api}, acl{web}},
		"open ancestor":      {acl{web, ann}, tiers.OpenACL, acl{web, ann}},
		"locked down":        {tiers.OpenACL, acl{web}, acl{web}},
		"readable ancestor":  {acl{api}, acl{public}, acl{apiReads}},
		"the caller's entry": {acl{me}, acl{entry("digest", "me:x", r)}, acl{me}},
		"smaller network":    {acl{entry("ip", "10.0.0.0/8", r)}, acl{subnet}, acl{subnet}},
		"changed password":   {acl{web, ann}, acl{web, entry("digest", "ann:new", r)}, acl{web}},
		"nothing in common":  {acl{web}, acl{api}, acl{{Who: tiers.Anyone}}},
		"redacted password":  {acl{ann}, acl{entry("digest", "ann:x", r)}, nil},
		"redacted and open":  {acl{ann}, acl{entry("digest", "ann:x", r), public}, acl{ann}},
	} {
		got, ok := intersect(tc.stored, tc.current, []tiers.Identity{me.Who})
		if !slices.Equal(got, tc.want) || ok != (tc.want != nil) {
			t.Errorf("%s: intersect = %v, %v, want %v", name, got, ok, tc.want)
		}
	}
}
