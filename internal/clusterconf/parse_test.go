package clusterconf_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
)

func TestParseRouteAcceptsFormattedRoutes(t *testing.T) {
	for _, want := range []clusterconf.Route{
		{Prefix: "/a", Tier: clusterconf.TierStrong, History: clusterconf.MaxHistory},
		{Prefix: "/b", Tier: clusterconf.TierReadonly, MaxStaleness: 500 * time.Millisecond},
		{Prefix: "/c", Tier: clusterconf.TierEventual},
		{Prefix: "/d", Tier: clusterconf.TierStrong, Changes: clusterconf.MaxChanges},
		{Prefix: "/e", Tier: clusterconf.TierReadonly, Changes: clusterconf.MinChanges + 1},
	} {
		if got, err := clusterconf.ParseRoute(want.String()); err != nil || got != want {
			t.Errorf("ParseRoute(%q) = %+v, %v, want the same route", want, got, err)
		}
		if clusterconf.TierGuarantees[want.Tier] == "" {
			t.Errorf("TierGuarantees has no entry for %q", want.Tier)
		}
	}
	for _, spec := range []string{
		fmt.Sprintf("/a=strong,history=%d", clusterconf.MaxHistory+1),
		"/a=strong,changes=64", "/a=strong,changes=17GiB", "/a=strong,changes", "/a=eventual,changes=1MiB",
	} {
		if got, err := clusterconf.ParseRoute(spec); err == nil {
			t.Errorf("ParseRoute(%q) = %+v, want an error", spec, got)
		}
	}
	if got, err := clusterconf.ParseRoute("/a=strong,changes=none"); err != nil || got.Changes >= 0 {
		t.Errorf("ParseRoute with changes=none = %+v, %v; want a negative size", got, err)
	}
}
