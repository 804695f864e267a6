package routing

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/tiers/strong"
)

// HistoryRules returns the version retention rules of routes.
func HistoryRules(routes []Route) *strong.History {
	h := &strong.History{Room: membudget.MaxHistoryBytes}
	for _, r := range routes {
		h.Rules = append(h.Rules, strong.HistoryRule{
			Prefix: r.Prefix, Versions: r.History, Age: r.HistoryAge,
		})
	}
	return h
}

func checkHistory(r Route) error {
	switch {
	case r.History == 0 && r.HistoryAge == 0:
		return nil
	case r.History <= 0 || r.HistoryAge < 0 || r.HistoryAge%time.Millisecond != 0:
		return fmt.Errorf("coord: route %s: invalid history of %d versions for %v: want positive values, and an age in whole milliseconds", r.Prefix, r.History, r.HistoryAge)
	case treeName(r) != TierStrong:
		return fmt.Errorf("coord: route %s: the %s tier does not keep previous versions: only %s and %s routes support History", r.Prefix, r.Tier, TierStrong, TierReadonly)
	}
	return nil
}

// keepHistory lets a changed route inherit its settings for retaining znode versions from the route
// that covered its prefix before. A negative Route.History disables retention instead.
func keepHistory(r *Route, was Route) {
	switch {
	case r.History < 0:
		r.History, r.HistoryAge = 0, 0
	case r.History == 0 && clusterconf.IsReplicated(r.Tier):
		r.History = was.History
		if r.HistoryAge == 0 {
			r.HistoryAge = was.HistoryAge
		}
	}
}
