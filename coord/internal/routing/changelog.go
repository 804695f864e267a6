package routing

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// changeLogRules returns the rules for the change logs of routes, which must be sorted.
func changeLogRules(routes []Route) (rules []strong.ChangeLogRule) {
	for _, r := range routes {
		if r.Changes > 0 {
			rules = append(rules, strong.ChangeLogRule{
				Prefix: r.Prefix, Size: r.Changes, Nested: clusterconf.Nested(routes, r.Prefix),
			})
		}
	}
	return rules
}

// HasChangeLog reports whether any of the routes requests a change log.
func HasChangeLog(routes []Route) bool {
	return slices.ContainsFunc(routes, func(r Route) bool { return r.Changes > 0 })
}

// ErrChangeLogLevel refuses a change log while the cluster may have members of release 0.12.0.
var ErrChangeLogLevel = fmt.Errorf(`%w: a change log requires feature level %d: upgrade all members to this release, and run "strata upgrade"`,
	tiers.ErrBadArguments, strong.ChangeLogLevel)

func checkChangeLog(r Route) error {
	switch {
	case r.Changes == 0:
		return nil
	case r.Changes < clusterconf.MinChanges || r.Changes > clusterconf.MaxChanges:
		return fmt.Errorf("coord: route %s: invalid change log of %d bytes: want from %s to %s",
			r.Prefix, r.Changes, clusterconf.FormatSize(clusterconf.MinChanges),
			clusterconf.FormatSize(clusterconf.MaxChanges))
	case treeName(r) != TierStrong:
		return fmt.Errorf("coord: route %s: the %s tier keeps no change log: only %s and %s routes support Changes",
			r.Prefix, r.Tier, TierStrong, TierReadonly)
	}
	return nil
}

// keepChangeLog lets a changed route keep the change log that it had as was, the route that covered
// its prefix before. A negative Route.Changes disables the log instead. A new route inherits no
// log, because a log keeps deleted values.
func keepChangeLog(r *Route, was Route) {
	switch {
	case r.Changes < 0:
		r.Changes = 0
	case r.Changes == 0 && r.Prefix == was.Prefix && clusterconf.IsReplicated(r.Tier):
		r.Changes = was.Changes
	}
}

// dropUnsupportedChangeLogs removes the change logs from the first settings of a cluster that has
// been formed together with members of release 0.12.0.
func (r *Rerouter) dropUnsupportedChangeLogs(s *Settings) {
	if r.raft.Level() >= strong.ChangeLogLevel || !HasChangeLog(s.Routes) {
		return
	}
	r.log.Warn(`ignoring the route option "changes": set it with "strata routes set" after the upgrade`,
		"err", ErrChangeLogLevel)
	for i := range s.Routes {
		s.Routes[i].Changes = 0
	}
}
