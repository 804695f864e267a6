package access

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

var alice, bob = identity("digest", "alice:secret"), identity("digest", "bob:secret")

func identity(scheme, id string) tiers.Identity { return tiers.Identity{Scheme: scheme, ID: id} }

func grantTo(perms tiers.Perm, w tiers.Identity) []tiers.ACL {
	return []tiers.ACL{{Perms: perms, Who: w}}
}

func TestStorableValidatesAndExpandsACL(t *testing.T) {
	carol := identity("sasl", "carol")
	ip := identity("ip", "10.0.0.1")
	for _, row := range []struct {
		list   []tiers.ACL
		caller []tiers.Identity
		want   []tiers.ACL // nil if the ACL is invalid
	}{
		{tiers.OpenACL, nil, tiers.OpenACL},
		{nil, nil, nil},
		{[]tiers.ACL{}, nil, nil},
		{grantTo(-1, identity("world", "anyone")), nil, grantTo(-1, identity("world", "anyone"))},
		{grantTo(0, alice), nil, grantTo(0, alice)},
		{[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: alice}, tiers.OpenACL[0],
			{Perms: 2, Who: alice}}, nil,
			[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: alice}, {Perms: 2, Who: alice}}},
		{grantTo(3, identity("auth", "whatever")),
			[]tiers.Identity{ip, alice, identity("super", ""),
				carol}, []tiers.ACL{{Perms: 3, Who: alice}, {Perms: 3, Who: carol}}},
		{grantTo(3, identity("auth", "")), []tiers.Identity{ip}, nil},
		{[]tiers.ACL{{Perms: 3, Who: alice}, {Perms: 3, Who: identity("auth", "")},
			{Perms: 3, Who: identity("auth", "")}}, []tiers.Identity{alice}, []tiers.ACL{{Perms: 3,
			Who: alice}, {Perms: 3, Who: alice}}},
		{[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: identity("world", "someone")}}, nil, nil},
		{grantTo(1, identity("world", "someone")), nil, nil},
		{grantTo(1, identity("", "x")), nil, nil},
		{grantTo(1, identity("super", "")), nil, nil},
		{grantTo(1, identity("nonsense", "x")), nil, nil},
		{grantTo(1, carol), nil, grantTo(1, carol)},
		{grantTo(1, identity("sasl", "a/b/c@d")), nil, nil},
		{grantTo(1, identity("x509", "CN=carol,C=DE")), nil,
			grantTo(1, identity("x509", "CN=carol,C=DE"))},
		{grantTo(1, identity("x509", "carol")), nil, nil},
		{grantTo(1, identity("auth", "")),
			[]tiers.Identity{ip, identity("x509", "CN=carol"), identity("super", "")}, grantTo(1,
				identity("x509", "CN=carol"))},
		{grantTo(1, identity("digest", ":x")), nil, grantTo(1, identity("digest", ":x"))},
		{grantTo(1, identity("digest", "a:b::")), nil, grantTo(1, identity("digest", "a:b::"))},
		{grantTo(1, identity("digest", "nocolon")), nil, nil},
		{grantTo(1, identity("digest", "a:b:c")), nil, nil},
		{grantTo(1, identity("digest", "a:")), nil, nil},
		{grantTo(1, identity("digest", "")), nil, nil},
		{grantTo(1, identity("ip", "10.0.0.0/8")), nil, grantTo(1, identity("ip", "10.0.0.0/8"))},
		{grantTo(1, identity("ip", "::1")), nil, grantTo(1, identity("ip", "::1"))},
		{grantTo(1, identity("ip", "fe80::/10")), nil, grantTo(1, identity("ip", "fe80::/10"))},
		{grantTo(1, identity("ip", "10.0.0.0/33")), nil, nil},
		{grantTo(1, identity("ip", "10.0.0")), nil, nil},
		{grantTo(1, identity("ip", "::1%lo")), nil, nil},
		{grantTo(1, identity("ip", "")), nil, nil},
	} {
		got, ok := Storable(row.list, row.caller)
		if ok != (row.want != nil) || (ok && !slices.Equal(got, row.want)) {
			t.Errorf("Storable(%v, %v) = %v, %v; want %v", row.list, row.caller, got, ok, row.want)
		}
	}
}

func TestAllowsMatchesCallerAgainstEntries(t *testing.T) {
	for _, row := range []struct {
		acl    []tiers.ACL
		perms  tiers.Perm
		caller []tiers.Identity
		want   bool
	}{
		{nil, tiers.PermAdmin, nil, true},
		{tiers.OpenACL, tiers.PermAll, nil, true},
		{grantTo(tiers.PermRead, identity("world", "anyone")), tiers.PermWrite,
			[]tiers.Identity{alice}, false},
		{grantTo(tiers.PermWrite, alice), tiers.PermWrite, []tiers.Identity{bob, alice}, true},
		{grantTo(tiers.PermWrite, alice), tiers.PermWrite, []tiers.Identity{bob}, false},
		{grantTo(tiers.PermWrite, alice), tiers.PermRead | tiers.PermWrite, []tiers.Identity{alice},
			true},
		{grantTo(tiers.PermRead, alice), tiers.PermRead,
			[]tiers.Identity{identity("sasl", alice.ID)}, false},
		{grantTo(tiers.PermRead, identity("sasl", "carol")), tiers.PermRead,
			[]tiers.Identity{identity("sasl", "carol")}, true},
		{grantTo(tiers.PermRead, identity("sasl", "carol")), tiers.PermRead,
			[]tiers.Identity{identity("sasl", "super")}, true},
		{grantTo(tiers.PermRead, identity("sasl", "carol")), tiers.PermWrite,
			[]tiers.Identity{identity("sasl", "super")}, false},
		{grantTo(tiers.PermRead, alice), tiers.PermRead,
			[]tiers.Identity{identity("sasl", "super")}, false},
		{grantTo(tiers.PermRead, identity("x509", "CN=carol")), tiers.PermRead,
			[]tiers.Identity{identity("x509", "CN=carol")}, true},
		{grantTo(tiers.PermRead, identity("x509", "CN=carol")), tiers.PermRead,
			[]tiers.Identity{identity("x509", "CN=super"), identity("digest", "CN=carol")}, false},
		{grantTo(0, alice), tiers.PermRead, []tiers.Identity{identity("super", "")}, true},
		{grantTo(tiers.PermRead, identity("ip", "10.1.0.0/16")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "10.1.2.3")}, true},
		{grantTo(tiers.PermRead, identity("ip", "10.1.0.0/16")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "::ffff:10.1.2.3")}, true},
		{grantTo(tiers.PermRead, identity("ip", "::ffff:10.1.0.0/112")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "10.1.2.3")}, true},
		{grantTo(tiers.PermRead, identity("ip", "10.1.0.0/16")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "10.2.2.3")}, false},
		{grantTo(tiers.PermRead, identity("ip", "10.1.0.0/16")), tiers.PermWrite,
			[]tiers.Identity{identity("ip", "10.1.2.3")}, false},
		{grantTo(tiers.PermRead, identity("ip", "0.0.0.0/0")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "::1")}, false},
		{grantTo(tiers.PermRead, identity("ip", "::/0")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "10.0.0.1")}, false},
		{grantTo(tiers.PermRead, identity("ip", "fe80::/10")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "fe80::1%eth0")}, true},
		{grantTo(tiers.PermRead, identity("ip", "10.0.0.1")), tiers.PermRead,
			[]tiers.Identity{identity("ip", "not an address")}, false},
	} {
		if got := New(row.acl).Allows(row.perms, row.caller); got != row.want {
			t.Errorf("ACL %v: Allows(%v, %v) = %v, want %v",
				row.acl, row.perms, row.caller, got, row.want)
		}
	}
}

// The index of a long ACL must grant the same permissions as a linear scan.
func TestLongACLMatchesLinearScan(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	randomIdentity := func() tiers.Identity {
		scheme := []string{"digest", "sasl", "x509", "ip", "super"}[r.IntN(5)]
		return tiers.Identity{Scheme: scheme,
			ID: []string{"a:x", "b:x", "super", "10.0.0.1", "10.0.0.0/8", ""}[r.IntN(6)]}
	}
	granted := 0
	for range 20_000 {
		list := make([]tiers.ACL, 1+r.IntN(3*maxLinearScan))
		for i := range list {
			list[i] = tiers.ACL{Perms: tiers.Perm(1 << r.IntN(5)), Who: randomIdentity()}
		}
		if r.IntN(9) == 0 {
			list[0].Who = tiers.OpenACL[0].Who
		}
		caller, perms := []tiers.Identity{randomIdentity(),
			randomIdentity()}[:r.IntN(3)], tiers.Perm(1+r.IntN(31))
		for i := range caller {
			if caller[i].Scheme == "ip" {
				caller[i].ID = "10.0.0.1" // a client's identity is a single address
			}
		}
		want := tiers.IsSuper(caller)
		for _, e := range list {
			want = want || e.Perms&perms != 0 && e.Who.Admits(caller)
		}
		if got := New(list).Allows(perms, caller); got != want {
			t.Fatalf("Allows(%v, %v) with ACL %v = %v, want %v", perms, caller, list, got, want)
		} else if got {
			granted++
		}
	}
	if granted < 1000 {
		t.Errorf("%d checks were granted, want at least 1000", granted)
	}
}

// ACLs stored before their length was limited can be very long, so a check must not scan them.
func TestAllowsCostIsIndependentOfACLLength(t *testing.T) {
	caller := make([]tiers.Identity, 50)
	for i := range caller {
		caller[i] = tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("nobody%d:x", i)}
	}
	cost := func(entries int) time.Duration {
		list := make([]tiers.ACL, entries)
		for i := range list {
			list[i] = tiers.ACL{Perms: tiers.PermRead,
				Who: tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("u%d:x", i)}}
		}
		a, fastest := New(list), time.Hour
		for range 50 {
			began := time.Now()
			if a.Allows(tiers.PermRead, caller) {
				t.Fatal("Allows = true for an unlisted caller, want false")
			}
			fastest = min(fastest, time.Since(began))
		}
		return fastest
	}
	if few, many := cost(100), cost(20_000); many > 20*few+time.Microsecond {
		t.Errorf("Allows took %v with 100 entries and %v with 20,000, want at most 20 times as long",
			few, many)
	}
}

func TestOnlyAdminPermissionRevealsPasswordHashes(t *testing.T) {
	user := identity("digest", "ann:hash")
	for perms := range tiers.PermAll + 1 {
		want := "ann:x"
		if perms&tiers.PermAdmin != 0 {
			want = user.ID
		}
		if got := New(grantTo(perms, user)).Redacted([]tiers.Identity{user})[0].Who.ID; got != want {
			t.Errorf("ID shown with permissions %05b = %s, want %s", perms, got, want)
		}
	}
}

func TestCoversRequiresPermissionForEveryGranteeOfOtherList(t *testing.T) {
	ann, bob, network := identity("sasl", "ann"), identity("sasl", "bob"), identity("ip", "10.0.0.0/8")
	read, write := tiers.PermRead, tiers.PermWrite
	for _, c := range []struct {
		list, other []tiers.ACL
		want        bool
	}{
		{grantTo(read, tiers.Anyone), grantTo(read, ann), true},
		{grantTo(read, ann), grantTo(read, ann), true},
		{grantTo(read, network), grantTo(read, network), true},
		{grantTo(read, ann), grantTo(write, bob), true},
		{grantTo(write, ann), grantTo(read, ann), false},
		{grantTo(write, network), grantTo(read, network), false},
		{grantTo(read, ann), grantTo(read, bob), false},
		{grantTo(read, ann), grantTo(read, tiers.Anyone), false},
		{grantTo(read, ann), nil, false},
	} {
		if got := New(c.list).Covers(c.other, read); got != c.want {
			t.Errorf("%v covers the readers of %v = %v, want %v", c.list, c.other, got, c.want)
		}
	}
}
