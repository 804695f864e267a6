package httpapi

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestVisibilityOfLocksBelowUnreadableAncestors(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	red := tiers.Identity{Scheme: "digest", ID: "red:hash"}
	granted := tiers.ACL{Perms: tiers.PermAll, Who: red}
	creatable := tiers.ACL{Perms: tiers.PermCreate, Who: tiers.Anyone}
	var locks []lockStanding
	for _, z := range []struct {
		path string
		acl  []tiers.ACL
	}{
		{"/l", []tiers.ACL{creatable}},
		{"/l/red", []tiers.ACL{granted, creatable}},
		{"/l/red/job", tiers.OpenACL},
		{"/l/public", []tiers.ACL{granted, {Perms: tiers.PermRead | tiers.PermCreate, Who: tiers.Anyone}}},
		{"/l/public/vault", []tiers.ACL{creatable}},
		{"/l/public/vault/job", tiers.OpenACL},
	} {
		op := tiers.Op{Kind: tiers.OpCreate, Path: z.path, ACL: z.acl}
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		locks = append(locks, lockStanding{Path: z.path})
	}
	v, err := checkVisibility(t.Context(), tiers.As(tier, red), locks)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		path, named string
		want        bool
	}{
		{"/l/red/job", "", false},
		{"/l/public", "", true},
		{"/l/public", "/l", true},
		{"/l/public", "/l/pub", true},
		{"/l/public", "/l/public", false},
		{"/l/public/vault/job", "/l/public", true},
		{"/l/public/vault/job", "/l/public/vault/job", false},
	} {
		if got := v.hides(c.path, c.named); got != c.want {
			t.Errorf("hides(%q, %q) = %v, want %v", c.path, c.named, got, c.want)
		}
	}
	for root, want := range map[string]int{"/": 1, "/l": 1, "/l/red": 0, "/l/public": 1} {
		if got := countTopmost(v.unreadable, root); got != want {
			t.Errorf("unreadable znodes at or below %s = %d, want %d", root, got, want)
		}
	}
}

func TestHiddenContendersAreCountedOnlyInNamedSubtree(t *testing.T) {
	t.Parallel()
	survey := lockSurvey{unreadableContenders: map[string]int{"/a/job": 1, "/b/job": 2}}
	for like, want := range map[string]int{"": 3, "/a/": 1, "/b/": 2, "/c/": 0, "job/": 3} {
		if got := (lockQuery{Like: like}).selectFrom(&survey).Hidden; got != want {
			t.Errorf("hidden znodes in a search for %q = %d, want %d", like, got, want)
		}
	}
}
