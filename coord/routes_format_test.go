package coord_test

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api"
)

func TestParseRouteAcceptsRoutesFormattedByCoord(t *testing.T) {
	for _, want := range []coord.Route{
		{Prefix: "/a", Tier: coord.TierStrong, History: coord.MostHistory},
		{Prefix: "/b", Tier: coord.TierReadonly, MaxStaleness: coord.LeastStaleness},
		{Prefix: "/c", Tier: coord.TierEventual},
	} {
		if got, err := api.ParseRoute(want.String()); err != nil || coord.Route(got) != want {
			t.Errorf("ParseRoute(%q) = %+v, %v, want the same route", want, got, err)
		}
		if api.TierGuarantees[want.Tier] == "" {
			t.Errorf("TierGuarantees has no entry for %q", want.Tier)
		}
	}
	spec := fmt.Sprintf("/a=strong,history=%d", coord.MostHistory+1)
	if got, err := api.ParseRoute(spec); err == nil {
		t.Errorf("ParseRoute(%q) = %+v, want an error", spec, got)
	}
}
