package clustercmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

func TestRouteChangeWarnsOnlyIfItRestartsChangeLog(t *testing.T) {
	root := coord.Route{Prefix: "/", Tier: coord.TierStrong}
	logged := coord.Route{Prefix: "/a", Tier: coord.TierStrong, Changes: 1 << 20}
	plain := coord.Route{Prefix: "/a", Tier: coord.TierStrong}
	nested := coord.Route{Prefix: "/a/b", Tier: coord.TierStrong}
	for name, tc := range map[string]struct {
		before, after []coord.Route
		warns         bool
	}{
		"added":     {[]coord.Route{root, logged}, []coord.Route{root, logged, nested}, true},
		"removed":   {[]coord.Route{root, logged, nested}, []coord.Route{root, logged}, true},
		"unchanged": {[]coord.Route{root, logged, nested}, []coord.Route{root, logged, nested}, false},
		"enabled":   {[]coord.Route{root, plain}, []coord.Route{root, logged, nested}, false},
		"disabled":  {[]coord.Route{root, logged}, []coord.Route{root, plain, nested}, false},
	} {
		var out strings.Builder
		if err := warnOfRestartedLogs(&out, tc.before, tc.after); err != nil || (out.Len() > 0) != tc.warns {
			t.Errorf("%s: warning = %q, %v; want one: %v", name, &out, err, tc.warns)
		}
	}
}

func TestRoutesNameMemoryBudgetIfItLimitsChangeLog(t *testing.T) {
	a := admin.RoutesAnswer{
		Routes:     []coord.Route{{Prefix: "/a", Changes: 2 << 20}, {Prefix: "/b", Changes: 2 << 20}},
		ChangeLogs: []coord.ChangeLogStatus{{Prefix: "/a", Bytes: 5, Capacity: 2 << 20}, {Prefix: "/b", Capacity: 1 << 20}},
	}
	const want = "change log of /a: 5 B of 2.0 MiB\n" +
		"change log of /b: 0 B of 1.0 MiB (all logs together get at most an eighth of the memory budget)\n"
	if got := describeChangeLogs(&a); got != want {
		t.Errorf("description = %q, want %q", got, want)
	}
}
