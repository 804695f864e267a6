package routing

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// routesOf parses routes such as "/=strong /a=eventual".
func routesOf(text string) (routes []Route) {
	for word := range strings.FieldsSeq(text) {
		prefix, tier, _ := strings.Cut(word, "=")
		routes = append(routes, Route{Prefix: prefix, Tier: tier})
	}
	return routes
}

// checkRejection verifies that err is tiers.ErrBadArguments and contains want, or is nil if want is
// empty.
func checkRejection(t *testing.T, desc string, err error, want string) {
	t.Helper()
	switch {
	case want == "" && err != nil:
		t.Errorf("%s: error = %v, want none", desc, err)
	case want != "" &&
		(!errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), want)):
		t.Errorf("%s: error = %v, want ErrBadArguments with %q", desc, err, want)
	}
}

func TestRouteChangeSetsAndRemovesRoutesOrIsRejected(t *testing.T) {
	const before = "[/=strong /b=eventual]"
	for _, c := range []struct{ set, remove, want, wantErr string }{
		{"/a=readonly", "", "[/=strong /a=readonly /b=eventual]", ""},
		{"/b=strong", "", "[/=strong /b=strong]", ""},
		{"/=readonly", "/b", "[/=readonly]", ""},
		{"/b=readonly", "/b", "[/=strong /b=readonly]", ""},
		{"/zookeeper2=strong", "/b", "[/=strong /zookeeper2=strong]", ""},
		{"", "/", "[]", "cannot be removed"},
		{"", "/b/c", "[]", "no route with the prefix /b/c"},
		{"/zookeeper/quota=eventual", "", "[]", "reserved"},
		{"a=strong", "", "[]", `route "a"`},
		{"/a=", "", "[]", "invalid tier name"},
	} {
		desc := fmt.Sprintf("set %q, remove %q", c.set, c.remove)
		old := routesOf(strings.Trim(before, "[]"))
		change := Change{Set: routesOf(c.set), Remove: strings.Fields(c.remove)}
		routes, err := change.apply(old)
		checkRejection(t, desc, err, c.wantErr)
		if got := fmt.Sprint(routes); got != c.want {
			t.Errorf("%s: routes = %s, want %s", desc, got, c.want)
		}
		if got := fmt.Sprint(old); got != before {
			t.Errorf("%s: old routes = %s, want them unchanged: %s", desc, got, before)
		}
	}
}

// contractTier is a Tier that implements only Contract.
type contractTier struct {
	Tier
	linearizable bool
}

func (c contractTier) Contract(string) tiers.Contract {
	return tiers.Contract{Linearizable: c.linearizable}
}

// A change of tier that makes existing znodes inaccessible needs the Hide option. It is rejected
// even then if they include ephemeral znodes that may be locks.
func TestRouteChangeRequiresHideAndRefusesToHideLocks(t *testing.T) {
	table := &Table{trees: []*Tree{
		{Name: TierStrong, Tier: contractTier{linearizable: true}},
		{Name: TierEventual, Tier: contractTier{}},
	}}
	for _, c := range []struct {
		from, to           string
		hidden, ephemerals int
		hide               bool
		wantErr            string
	}{
		{TierStrong, TierEventual, 0, 0, false, ""},
		{TierStrong, TierEventual, 2, 0, false, "--move"},
		{TierStrong, TierEventual, 2, 0, true, ""},
		{TierStrong, TierEventual, 2, 1, true, "may be locks"},
		{TierReadonly, TierEventual, 2, 1, true, "may be locks"},
		{TierEventual, TierStrong, 2, 1, false, "become inaccessible"},
		{TierEventual, TierReadonly, 2, 1, false, "--move"},
		{TierEventual, TierStrong, 2, 1, true, ""},
	} {
		e := Effect{Prefix: "/a", From: c.from, To: c.to, Hidden: c.hidden, Ephemerals: c.ephemerals}
		checkRejection(t, fmt.Sprintf("%+v, hide: %v", e, c.hide),
			table.checkEffects([]Effect{e}, c.hide), c.wantErr)
	}
}

// While a migration from ZooKeeper can still be rolled back, only strong and readonly routes are
// allowed.
func TestReversibleMigrationAllowsOnlyReplicatedRoutes(t *testing.T) {
	for _, c := range []struct {
		phase           migration.Phase
		routes, wantErr string
	}{
		{migration.Reversible, "/=strong /a=readonly", ""},
		{migration.Reversible, "/=strong /a=eventual", "route /a could not be rolled back"},
		{migration.Reversible, "/=strong /a=custom", "route /a could not be rolled back"},
		{migration.Finalizing, "/=strong /a=eventual", ""},
	} {
		s := Settings{Routes: routesOf(c.routes), Migration: migration.State{Phase: c.phase}}
		checkRejection(t, fmt.Sprintf("%s while %s", c.routes, c.phase), s.checkReversible(), c.wantErr)
	}
}
