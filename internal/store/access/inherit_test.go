package access

import (
	"slices"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

func TestACLInheritedFromParentGivesCreatorAccess(t *testing.T) {
	const r, c, use, all = tiers.PermRead, tiers.PermCreate, usePerms, tiers.PermAll
	var (
		root    = tiers.Identity{Scheme: "digest", ID: "root:h"}
		alice   = tiers.Identity{Scheme: "digest", ID: "alice:h"}
		web     = tiers.Identity{Scheme: "x509", ID: "CN=web"}
		batch   = tiers.Identity{Scheme: "x509", ID: "CN=batch"}
		network = tiers.Identity{Scheme: "ip", ID: "10.0.0.0/8"}
		host    = tiers.Identity{Scheme: "ip", ID: "10.0.0.1"}
		world   = tiers.Anyone
	)
	type acl = []tiers.ACL
	type ids = []tiers.Identity
	e := func(id tiers.Identity, p tiers.Perm) tiers.ACL { return tiers.ACL{Perms: p, Who: id} }
	for _, row := range []struct {
		name          string
		parent        acl
		creator       ids
		owned, shared acl
	}{
		{"open", tiers.OpenACL, ids{web}, tiers.OpenACL, tiers.OpenACL},
		{"empty", nil, ids{web}, tiers.OpenACL, tiers.OpenACL},
		{"sufficient", acl{e(root, all), e(web, use), e(world, r)}, ids{web},
			acl{e(root, all), e(web, use), e(world, r)}, acl{e(root, all), e(web, use), e(world, r)}},
		{"only create", acl{e(web, c), e(batch, c), e(alice, r)}, ids{host, web},
			acl{e(web, use), e(batch, c), e(alice, r)}, acl{e(web, use), e(batch, use), e(alice, r)}},
		{"a login rather than its agent", acl{e(web, c), e(alice, c)}, ids{web, alice},
			acl{e(web, c), e(alice, use)}, acl{e(web, use), e(alice, use)}},
		{"authenticated, admitted as anyone", acl{e(world, c)}, ids{web, alice},
			acl{e(world, c), e(alice, use)}, acl{e(world, use)}},
		{"admitted by address", acl{e(world, c), e(network, c)}, ids{host},
			acl{e(world, c), e(network, use)}, acl{e(world, use), e(network, use)}},
		{"anonymous", acl{e(root, all), e(world, c)}, nil,
			acl{e(root, all), e(world, use)}, acl{e(root, all), e(world, use)}},
		{"superuser", acl{e(world, r)}, ids{{Scheme: "super"}}, acl{e(world, r)}, acl{e(world, r)}},
	} {
		before := slices.Clone(row.parent)
		parent := New(row.parent)
		if got := parent.Inherited(tiers.InheritOwned, row.creator); !slices.Equal(got, row.owned) {
			t.Errorf("%s: owned ACL = %v, want %v", row.name, got, row.owned)
		}
		if got := parent.Inherited(tiers.InheritShared, row.creator); !slices.Equal(got, row.shared) {
			t.Errorf("%s: shared ACL = %v, want %v", row.name, got, row.shared)
		}
		if !slices.Equal(row.parent, before) {
			t.Errorf("%s: the parent's ACL changed to %v", row.name, row.parent)
		}
	}
}

func TestInheritedACLStaysWithinLengthLimit(t *testing.T) {
	entries := []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}}
	for i := 1; i < tiers.MaxACL; i++ {
		id := tiers.Identity{Scheme: "sasl", ID: "user" + strconv.Itoa(i)}
		entries = append(entries, tiers.ACL{Perms: tiers.PermRead, Who: id})
	}
	creator := []tiers.Identity{{Scheme: "sasl", ID: "new"}}
	got := New(entries).Inherited(tiers.InheritOwned, creator)
	if len(got) > tiers.MaxACL || !New(got).allowsUse(creator) {
		t.Errorf("ACL has %d entries and allowsUse = %v, want at most MaxACL and true",
			len(got), New(got).allowsUse(creator))
	}
}

func TestCreatorGainsEachPermissionThatItLacks(t *testing.T) {
	for _, lacking := range []tiers.Perm{tiers.PermRead, tiers.PermWrite, tiers.PermDelete} {
		for _, who := range []tiers.Identity{alice, tiers.Anyone} {
			parent := New(grantTo(usePerms&^lacking, who))
			child := New(parent.Inherited(tiers.InheritOwned, []tiers.Identity{alice}))
			if !child.Allows(lacking, []tiers.Identity{alice}) {
				t.Errorf("ACL inherited from %v = %v, want %v for the creator",
					parent.Entries, child.Entries, lacking)
			}
		}
	}
}

func TestOnlyOpenZnodesOutsideControlPlaneInherit(t *testing.T) {
	for name, c := range map[string]struct {
		op   tiers.Op
		want bool
	}{
		"owned":         {tiers.Op{Path: "/a", ACL: tiers.OpenACL, Inherit: tiers.InheritOwned}, true},
		"shared":        {tiers.Op{Path: "/a", ACL: tiers.OpenACL, Inherit: tiers.InheritShared}, true},
		"not requested": {tiers.Op{Path: "/a", ACL: tiers.OpenACL}, false},
		"explicit ACL": {
			tiers.Op{Path: "/a", ACL: grantTo(tiers.PermAll, alice), Inherit: tiers.InheritOwned}, false,
		},
		"control plane": {
			tiers.Op{Path: rulepath.Root, ACL: tiers.OpenACL, Inherit: tiers.InheritOwned}, false,
		},
	} {
		if got := Inherits(&c.op); got != c.want {
			t.Errorf("%s: Inherits = %t, want %t", name, got, c.want)
		}
	}
}

func TestOnlyChangedACLThatDiffersFromParentIsGrant(t *testing.T) {
	parent := New(grantTo(tiers.PermAll, alice))
	for name, c := range map[string]struct {
		aversion int32
		acl      []tiers.ACL
		want     bool
	}{
		"other identity":    {1, grantTo(tiers.PermAll, bob), true},
		"other permissions": {2, grantTo(tiers.PermRead, alice), true},
		"as the parent":     {1, grantTo(tiers.PermAll, alice), false},
		"as created":        {0, grantTo(tiers.PermAll, bob), false},
	} {
		if got := HoldsGrant(c.aversion, New(c.acl), parent); got != c.want {
			t.Errorf("%s: HoldsGrant = %t, want %t", name, got, c.want)
		}
	}
}
