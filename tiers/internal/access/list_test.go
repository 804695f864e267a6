package access

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

var alice, bob = who("digest", "alice:secret"), who("digest", "bob:secret")

func who(scheme, id string) tiers.Identity { return tiers.Identity{Scheme: scheme, ID: id} }

func grantTo(perms tiers.Perm, w tiers.Identity) []tiers.ACL {
	return []tiers.ACL{{Perms: perms, Who: w}}
}

func TestStorable(t *testing.T) {
	carol := who("sasl", "carol")
	ip := who("ip", "10.0.0.1")
	for _, row := range []struct {
		list   []tiers.ACL
		caller []tiers.Identity
		want   []tiers.ACL // nil: invalid
	}{
		{tiers.OpenACL, nil, tiers.OpenACL},
		{nil, nil, nil},
		{[]tiers.ACL{}, nil, nil},
		{grantTo(-1, who("world", "anyone")), nil, grantTo(-1, who("world", "anyone"))},
		{grantTo(0, alice), nil, grantTo(0, alice)},
		{[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: alice}, tiers.OpenACL[0], {Perms: 2, Who: alice}}, nil,
			[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: alice}, {Perms: 2, Who: alice}}},
		{grantTo(3, who("auth", "whatever")), []tiers.Identity{ip, alice, who("super", ""), carol}, []tiers.ACL{{Perms: 3, Who: alice}, {Perms: 3, Who: carol}}},
		{grantTo(3, who("auth", "")), []tiers.Identity{ip}, nil},
		{[]tiers.ACL{{Perms: 3, Who: alice}, {Perms: 3, Who: who("auth", "")}, {Perms: 3, Who: who("auth", "")}}, []tiers.Identity{alice}, []tiers.ACL{{Perms: 3, Who: alice}, {Perms: 3, Who: alice}}},
		{[]tiers.ACL{tiers.OpenACL[0], {Perms: 1, Who: who("world", "someone")}}, nil, nil},
		{grantTo(1, who("world", "someone")), nil, nil},
		{grantTo(1, who("", "x")), nil, nil},
		{grantTo(1, who("super", "")), nil, nil},
		{grantTo(1, who("nonsense", "x")), nil, nil},
		{grantTo(1, carol), nil, grantTo(1, carol)},
		{grantTo(1, who("sasl", "a/b/c@d")), nil, nil},
		{grantTo(1, who("x509", "CN=carol,C=DE")), nil, grantTo(1, who("x509", "CN=carol,C=DE"))},
		{grantTo(1, who("x509", "carol")), nil, nil},
		{grantTo(1, who("auth", "")), []tiers.Identity{ip, who("x509", "CN=carol"), who("super", "")}, grantTo(1, who("x509", "CN=carol"))},
		{grantTo(1, who("digest", ":x")), nil, grantTo(1, who("digest", ":x"))},
		{grantTo(1, who("digest", "a:b::")), nil, grantTo(1, who("digest", "a:b::"))},
		{grantTo(1, who("digest", "nocolon")), nil, nil},
		{grantTo(1, who("digest", "a:b:c")), nil, nil},
		{grantTo(1, who("digest", "a:")), nil, nil},
		{grantTo(1, who("digest", "")), nil, nil},
		{grantTo(1, who("ip", "10.0.0.0/8")), nil, grantTo(1, who("ip", "10.0.0.0/8"))},
		{grantTo(1, who("ip", "::1")), nil, grantTo(1, who("ip", "::1"))},
		{grantTo(1, who("ip", "fe80::/10")), nil, grantTo(1, who("ip", "fe80::/10"))},
		{grantTo(1, who("ip", "10.0.0.0/33")), nil, nil},
		{grantTo(1, who("ip", "10.0.0")), nil, nil},
		{grantTo(1, who("ip", "::1%lo")), nil, nil},
		{grantTo(1, who("ip", "")), nil, nil},
	} {
		got, ok := Storable(row.list, row.caller)
		if ok != (row.want != nil) || (ok && !slices.Equal(got, row.want)) {
			t.Errorf("%v by %v: %v %v, want %v", row.list, row.caller, got, ok, row.want)
		}
	}
}

func TestAllows(t *testing.T) {
	for _, row := range []struct {
		acl    []tiers.ACL
		perms  tiers.Perm
		caller []tiers.Identity
		want   bool
	}{
		{nil, tiers.PermAdmin, nil, true},
		{tiers.OpenACL, tiers.PermAll, nil, true},
		{grantTo(tiers.PermRead, who("world", "anyone")), tiers.PermWrite, []tiers.Identity{alice}, false},
		{grantTo(tiers.PermWrite, alice), tiers.PermWrite, []tiers.Identity{bob, alice}, true},
		{grantTo(tiers.PermWrite, alice), tiers.PermWrite, []tiers.Identity{bob}, false},
		{grantTo(tiers.PermWrite, alice), tiers.PermRead | tiers.PermWrite, []tiers.Identity{alice}, true},
		{grantTo(tiers.PermRead, alice), tiers.PermRead, []tiers.Identity{who("sasl", alice.ID)}, false},
		{grantTo(tiers.PermRead, who("sasl", "carol")), tiers.PermRead, []tiers.Identity{who("sasl", "carol")}, true},
		{grantTo(tiers.PermRead, who("sasl", "carol")), tiers.PermRead, []tiers.Identity{who("sasl", "super")}, true},
		{grantTo(tiers.PermRead, who("sasl", "carol")), tiers.PermWrite, []tiers.Identity{who("sasl", "super")}, false},
		{grantTo(tiers.PermRead, alice), tiers.PermRead, []tiers.Identity{who("sasl", "super")}, false},
		{grantTo(tiers.PermRead, who("x509", "CN=carol")), tiers.PermRead, []tiers.Identity{who("x509", "CN=carol")}, true},
		{grantTo(tiers.PermRead, who("x509", "CN=carol")), tiers.PermRead, []tiers.Identity{who("x509", "CN=super"), who("digest", "CN=carol")}, false},
		{grantTo(0, alice), tiers.PermRead, []tiers.Identity{who("super", "")}, true},
		{grantTo(tiers.PermRead, who("ip", "10.1.0.0/16")), tiers.PermRead, []tiers.Identity{who("ip", "10.1.2.3")}, true},
		{grantTo(tiers.PermRead, who("ip", "10.1.0.0/16")), tiers.PermRead, []tiers.Identity{who("ip", "::ffff:10.1.2.3")}, true},
		{grantTo(tiers.PermRead, who("ip", "::ffff:10.1.0.0/112")), tiers.PermRead, []tiers.Identity{who("ip", "10.1.2.3")}, true},
		{grantTo(tiers.PermRead, who("ip", "10.1.0.0/16")), tiers.PermRead, []tiers.Identity{who("ip", "10.2.2.3")}, false},
		{grantTo(tiers.PermRead, who("ip", "10.1.0.0/16")), tiers.PermWrite, []tiers.Identity{who("ip", "10.1.2.3")}, false},
		{grantTo(tiers.PermRead, who("ip", "0.0.0.0/0")), tiers.PermRead, []tiers.Identity{who("ip", "::1")}, false},
		{grantTo(tiers.PermRead, who("ip", "::/0")), tiers.PermRead, []tiers.Identity{who("ip", "10.0.0.1")}, false},
		{grantTo(tiers.PermRead, who("ip", "fe80::/10")), tiers.PermRead, []tiers.Identity{who("ip", "fe80::1%eth0")}, true},
		{grantTo(tiers.PermRead, who("ip", "10.0.0.1")), tiers.PermRead, []tiers.Identity{who("ip", "not an address")}, false},
	} {
		if got := New(row.acl).Allows(row.perms, row.caller); got != row.want {
			t.Errorf("%v for %v by %v: %v", row.acl, row.perms, row.caller, got)
		}
	}
}

// TestLongACL: a long list grants what its entries do, one by one.
func TestLongACL(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	someone := func() tiers.Identity {
		scheme := []string{"digest", "sasl", "x509", "ip", "super"}[r.IntN(5)]
		return tiers.Identity{Scheme: scheme, ID: []string{"a:x", "b:x", "super", "10.0.0.1", "10.0.0.0/8", ""}[r.IntN(6)]}
	}
	granted := 0
	for range 20_000 {
		list := make([]tiers.ACL, 1+r.IntN(3*maxLinearScan))
		for i := range list {
			list[i] = tiers.ACL{Perms: tiers.Perm(1 << r.IntN(5)), Who: someone()}
		}
		if r.IntN(9) == 0 {
			list[0].Who = tiers.OpenACL[0].Who
		}
		caller, perms := []tiers.Identity{someone(), someone()}[:r.IntN(3)], tiers.Perm(1+r.IntN(31))
		for i := range caller {
			if caller[i].Scheme == "ip" {
				caller[i].ID = "10.0.0.1" // a client comes from one address
			}
		}
		want := tiers.IsSuper(caller)
		for _, e := range list {
			want = want || e.Perms&perms != 0 && e.Who.Admits(caller)
		}
		if got := New(list).Allows(perms, caller); got != want {
			t.Fatalf("%v for %v by %v: %v", perms, caller, list, got)
		} else if got {
			granted++
		}
	}
	if granted < 1000 {
		t.Errorf("%d were granted", granted)
	}
}

// TestLongACLCostsNoMore: a check by a caller with many credentials does not go through a list from
// before they were bounded.
func TestLongACLCostsNoMore(t *testing.T) {
	caller := make([]tiers.Identity, 50)
	for i := range caller {
		caller[i] = tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("nobody%d:x", i)}
	}
	cost := func(entries int) time.Duration {
		list := make([]tiers.ACL, entries)
		for i := range list {
			list[i] = tiers.ACL{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("u%d:x", i)}}
		}
		a, least := New(list), time.Hour
		for range 50 {
			began := time.Now()
			if a.Allows(tiers.PermRead, caller) {
				t.Fatal("allowed")
			}
			least = min(least, time.Since(began))
		}
		return least
	}
	if few, many := cost(100), cost(20_000); many > 20*few+time.Microsecond {
		t.Errorf("a check takes %v with 100 entries, and %v with 200 times as many", few, many)
	}
}
