package routing

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
)

func TestChangedRouteInheritsHistory(t *testing.T) {
	was, err := Complete(nil)
	if err != nil {
		t.Fatal(err)
	}
	const usual = ",history=100,history-age=90d"
	for _, c := range []struct {
		set  Route
		want string // the route, or the error
	}{
		{Route{Prefix: "/config", Tier: TierStrong}, "/config=strong" + usual},
		{Route{Prefix: "/config/app", Tier: TierReadonly, History: 5},
			"/config/app=readonly,history=5"},
		{Route{Prefix: "/config/app", Tier: TierReadonly, HistoryAge: 12 * time.Hour},
			"/config/app=readonly,history=100,history-age=12h0m0s"},
		{Route{Prefix: "/config/app", Tier: TierEventual}, "/config/app=eventual"},
		{Route{Prefix: "/config", Tier: TierReadonly, History: -1}, "/config=readonly"},
		{Route{Prefix: "/x", Tier: TierStrong}, "/x=strong"},
		{Route{Prefix: "/x", Tier: TierStrong, HistoryAge: 24 * time.Hour}, "want positive values"},
		{Route{Prefix: "/x", Tier: TierEventual, History: 1},
			"the eventual tier does not keep previous"},
		{Route{Prefix: "/x", Tier: TierStrong, History: clusterconf.MaxHistory + 1},
			"exceeds the limit of 10000"},
	} {
		change := Change{Set: []Route{c.set}}
		routes, err := change.apply(was)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("apply(%v) = %v, want %s", c.set, err, c.want)
			}
			continue
		}
		if got := clusterconf.Lookup(routes, c.set.Prefix).String(); got != c.want {
			t.Errorf("apply(%v) = %s, want %s", c.set, got, c.want)
		}
	}
}
