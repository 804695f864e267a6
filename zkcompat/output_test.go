package zkcompat

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestMayReadEvaluatesACL(t *testing.T) {
	acl := func(perms tiers.Perm, scheme, id string) []tiers.ACL {
		return []tiers.ACL{{Perms: tiers.PermWrite,
			Who: tiers.Identity{Scheme: "world", ID: "anyone"}},
			{Perms: perms, Who: tiers.Identity{Scheme: scheme, ID: id}}}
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
		{acl(tiers.PermRead, "ip", "10.0.0.0/8"),
			[]tiers.Identity{{Scheme: "ip", ID: "invalid IP"}}, false},
		{acl(tiers.PermRead, "super", ""), v4, false},
	} {
		if got := mayRead(c.acl, c.caller); got != c.want {
			t.Errorf("mayRead(%v, %v) = %v, want %v", c.acl, c.caller, got, c.want)
		}
	}
}

func TestLogLimiterSuppressesRepeatsAndBoundsKeys(t *testing.T) {
	var n logLimiter
	if !n.allow("message", "/a") || n.allow("message", "/a") || !n.allow("message", "/b") ||
		!n.allow("other", "/a") {
		t.Error("allow() did not return true exactly once for each message and path")
	}
	logged := 0
	for i := range 5000 {
		if n.allow("message", fmt.Sprint(i)) {
			logged++
		}
	}
	if len(n.last) > maxLogKeys || logged > maxLogKeys {
		t.Errorf("the limiter stored %d keys and allowed %d messages, want at most %d of each",
			len(n.last), logged, maxLogKeys)
	}
	n.emptied = n.emptied.Add(-logInterval)
	if !n.allow("message", "/later") {
		t.Error("allow() = false after the log interval, want true")
	}
}

// The cached decision for a long ACL is not reused for another list or other credentials.
func TestCachedACLDecisionFollowsCallerAndList(t *testing.T) {
	bob := tiers.Identity{Scheme: "digest", ID: "bob:x"}
	list := make([]tiers.ACL, longACL, 2*longACL)
	list[longACL-1] = tiers.ACL{Perms: tiers.PermRead, Who: bob}
	other := make([]tiers.ACL, longACL)
	var o output
	for i, row := range []struct {
		caller []tiers.Identity
		list   []tiers.ACL
		want   bool
	}{{nil, list, false}, {[]tiers.Identity{bob}, list, true},
		{[]tiers.Identity{bob}, other, false}, {[]tiers.Identity{bob}, list, true}, {nil, list, false}} {
		o.setCaller(row.caller)
		for range 2 {
			o.mu.Lock()
			got := o.mayRead(row.list)
			o.mu.Unlock()
			if got != row.want {
				t.Errorf("case %d: mayRead() = %v, want %v", i, got, row.want)
			}
		}
	}
}
