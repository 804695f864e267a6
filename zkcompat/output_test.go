package zkcompat

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestMayRead(t *testing.T) {
	acl := func(perms tiers.Perm, scheme, id string) []tiers.ACL {
		return []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Identity{Scheme: "world", ID: "anyone"}}, {Perms: perms, Who: tiers.Identity{Scheme: scheme, ID: id}}}
	}
	v4 := []tiers.Identity{{Scheme: "ip", ID: "10.1.2.3"}, {Scheme: "digest", ID: "bob:x"}}
	v6 := []tiers.Identity{{Scheme: "ip", ID: "2001:db8::1"}}
	super := []tiers.Identity{{Scheme: "super"}}
	for _, c := range []struct {
		acl    []tiers.ACL
		caller []tiers.Identity
		want   bool
	}{
		{nil, nil, true},
		{acl(tiers.PermRead, "world", "anyone"), nil, true},
		{acl(tiers.PermAdmin, "world", "anyone"), v4, false},
		{acl(tiers.PermAdmin, "world", "anyone"), super, true},
		{acl(tiers.PermAll, "digest", "bob:x"), v4, true},
		{acl(tiers.PermAll, "digest", "bob:y"), v4, false},
		{acl(tiers.PermAll, "digest", "bob:x"), v6, false},
		{acl(tiers.PermRead, "ip", "10.1.2.3"), v4, true},
		{acl(tiers.PermRead, "ip", "10.1.0.0/16"), v4, true},
		{acl(tiers.PermRead, "ip", "10.2.0.0/16"), v4, false},
		{acl(tiers.PermRead, "ip", "10.1.0.0/16"), v6, false},
		{acl(tiers.PermRead, "ip", "2001:db8::/32"), v6, true},
		{acl(tiers.PermRead, "ip", "::/0"), v4, false},
		{acl(tiers.PermRead, "ip", "::ffff:10.1.2.0/120"), v4, true},
		{acl(tiers.PermRead, "ip", "nonsense"), v4, false},
		{acl(tiers.PermRead, "ip", "nonsense/8"), v4, false},
		{acl(tiers.PermRead, "ip", "10.0.0.0/8"), []tiers.Identity{{Scheme: "ip", ID: "invalid IP"}}, false},
		{acl(tiers.PermRead, "super", ""), v4, false},
	} {
		if got := mayRead(c.acl, c.caller); got != c.want {
			t.Errorf("%v for %v: %v", c.acl, c.caller, got)
		}
	}
}

func TestNotesAreRareAndFew(t *testing.T) {
	var n logLimiter
	if !n.allow("what", "/a") || n.allow("what", "/a") || !n.allow("what", "/b") || !n.allow("else", "/a") {
		t.Error("each once")
	}
	logged := 0
	for i := range 5000 {
		if n.allow("what", fmt.Sprint(i)) {
			logged++
		}
	}
	if len(n.last) > maxLogKeys || logged > maxLogKeys {
		t.Errorf("%d are kept, and %d were logged at once", len(n.last), logged)
	}
	n.emptied = n.emptied.Add(-logInterval)
	if !n.allow("what", "/later") {
		t.Error("nothing is logged a minute later")
	}
}

// A long list is held against the client's credentials as they are.
func TestLongListsAreRemembered(t *testing.T) {
	bob := tiers.Identity{Scheme: "digest", ID: "bob:x"}
	list := make([]tiers.ACL, longACL, 2*longACL)
	list[longACL-1] = tiers.ACL{Perms: tiers.PermRead, Who: bob}
	other := make([]tiers.ACL, longACL)
	var o output
	for i, row := range []struct {
		caller []tiers.Identity
		list   []tiers.ACL
		want   bool
	}{{nil, list, false}, {[]tiers.Identity{bob}, list, true}, {[]tiers.Identity{bob}, other, false}, {[]tiers.Identity{bob}, list, true}, {nil, list, false}} {
		o.setCaller(row.caller)
		for range 2 {
			o.mu.Lock()
			got := o.mayRead(row.list)
			o.mu.Unlock()
			if got != row.want {
				t.Errorf("%d: %v", i, got)
			}
		}
	}
}
