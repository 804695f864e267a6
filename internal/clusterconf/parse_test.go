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
	} {
		if got, err := clusterconf.ParseRoute(want.String()); err != nil || got != want {
			t.Errorf("ParseRoute(%q) = %+v, %v, want the same route", want, got, err)
		}
		if clusterconf.TierGuarantees[want.Tier] == "" {
			t.Errorf("TierGuarantees has no entry for %q", want.Tier)
		}
	}
	spec := fmt.Sprintf("/a=strong,history=%d", clusterconf.MaxHistory+1)
	if got, err := clusterconf.ParseRoute(spec); err == nil {
		t.Errorf("ParseRoute(%q) = %+v, want an error", spec, got)
	}
}
