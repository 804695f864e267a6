package identity

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestResolveAddsSuperOnlyForSuperUsers(t *testing.T) {
	alice := Subject("CN=alice")
	s := SuperUsers{alice, Principal("ops"), Subject("")}
	for name, c := range map[string]struct{ got, want []tiers.Identity }{
		"super user":              {s.Resolve(alice), []tiers.Identity{alice, Super()}},
		"same ID in other scheme": {s.Resolve(Subject("ops")), []tiers.Identity{Subject("ops")}},
		"empty subject":           {s.Resolve(Subject("")), []tiers.Identity{Subject("")}},
		"admin token":             {s.AdminUser("", false), nil},
		"admin role change":       {s.AdminUser("", true), []tiers.Identity{Super()}},
		"admin certificate":       {s.AdminUser("CN=b", false), []tiers.Identity{Subject("CN=b")}},
		"admin super user":        {s.AdminUser("CN=alice", true), []tiers.Identity{alice, Super()}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: identities = %v, want %v", name, c.got, c.want)
		}
	}
}

func TestLoginMatchesZooKeeper(t *testing.T) {
	const want = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
	if got := Login("super:admin"); got.Scheme != Digest || got.ID != want {
		t.Errorf("Login = %v, want digest:%s", got, want)
	}
}

func TestSuperUsersRejectsUnauthenticatedAndMalformedIdentities(t *testing.T) {
	for _, id := range []tiers.Identity{
		{Scheme: Digest, ID: "bob:hunter2"}, Address("10.0.0.1"), tiers.Anyone, tiers.Tag("a"),
		Subject("admin"), Principal(""), Super(),
	} {
		err := SuperUsers{Subject("CN=a"), Principal("b"), id}.Check()
		if !errors.Is(err, tiers.ErrBadArguments) || !strings.HasPrefix(err.Error(), "entry 3") ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Check with %v = %v, want an error for entry 3 without its ID", id, err)
		}
	}
}

func TestOnlyCredentialsAreAuthenticated(t *testing.T) {
	for id, want := range map[tiers.Identity]bool{
		Login("ann:secret"): true, Principal("ann"): true, Subject("CN=ann"): true,
		Address("10.0.0.1"): false, tiers.Tag("ann"): false, tiers.Anyone: false, Super(): false,
	} {
		if got := IsAuthenticated(id); got != want {
			t.Errorf("IsAuthenticated(%v) = %t, want %t", id, got, want)
		}
	}
}
