package tree

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestGetACLRedactsDigestsForNonAdmins(t *testing.T) {
	d := newDriver(t)
	list := []tiers.ACL{{Perms: tiers.PermRead, Who: bob}, {Perms: tiers.PermAdmin, Who: alice},
		{Perms: tiers.PermWrite, Who: identity("ip", "::1")}}
	op := createWithPath("/a", 0)
	op.ACL = list
	d.must(0, op)
	seen := func(caller ...tiers.Identity) ([]tiers.ACL, error) {
		v, err := d.Read(tiers.Query{Path: "/a", Want: tiers.WantACL, Caller: caller})
		return v.ACL, err
	}
	hidden := []tiers.ACL{{Perms: tiers.PermRead, Who: identity("digest", "bob:x")},
		{Perms: tiers.PermAdmin, Who: identity("digest", "alice:x")}, list[2]}
	if got, err := seen(bob); err != nil || !slices.Equal(got, hidden) {
		t.Errorf("ACL for a reader = %v, %v; want %v", got, err, hidden)
	}
	if got, err := seen(alice); err != nil || !slices.Equal(got, list) {
		t.Errorf("ACL for an administrator = %v, %v; want %v", got, err, list)
	}
	if got, err := seen(identity("ip", "::1")); !errors.Is(err, tiers.ErrNoAuth) || got != nil {
		t.Errorf("ACL for an unauthorized caller = %v, %v; want ErrNoAuth", got, err)
	}
}

// An interned ACL is released with its last reference, but survives if a rollback restores one.
func TestUnreferencedACLsAreReleased(t *testing.T) {
	d := newDriver(t)
	set := func(author string) tiers.Op {
		return tiers.Op{Kind: tiers.OpSetACL, Path: "/a", Version: -1,
			ACL: []tiers.ACL{tiers.OpenACL[0],
				{Perms: 1, Who: tiers.Identity{Scheme: "digest", ID: author + ":h"}}}}
	}
	d.must(0, createWithPath("/a", 0))
	few := len(d.acls.used)
	for i := range 100 {
		d.must(0, set(fmt.Sprint(i)))
	}
	if _, err := d.do(0, set("x"), set("99"), set("y"), createWithPath("/none/x", 0)); err == nil {
		t.Fatal("multi with a missing parent succeeded, want an error")
	}
	if z := d.znode("/a"); len(d.acls.used) != few+1 || d.acls.used[z.acl.key].acl != z.acl ||
		d.acls.used[z.acl.key].refs != 1 {
		t.Errorf("%d interned ACLs and /a has %+v, want %d and one reference",
			len(d.acls.used), z.acl, few+1)
	}
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/a", Version: -1})
	if len(d.acls.used) != few {
		t.Errorf("%d interned ACLs after the delete, want %d", len(d.acls.used), few)
	}
}
