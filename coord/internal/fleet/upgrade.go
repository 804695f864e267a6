package fleet

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// upgradeWaits implements membership.Config.InstanceWaits. Any instance that is not stopping can
// become a voter, so each of them must support a feature level before the cluster uses it.
func (i *Instance) upgradeWaits(to strong.Level) (waits []string, complete bool) {
	v := i.current()
	if v == nil {
		return nil, false
	}
	ap, members := v.autopilot, v.member.Raft().Servers()
	ap.mu.Lock()
	defer ap.mu.Unlock()
	for name, r := range ap.reports {
		switch {
		case r.Leaves, r.Newest >= int(to):
		case slices.ContainsFunc(members, func(m strong.Server) bool { return m.Name == name }):
		case r.silent:
			waits = append(waits, fmt.Sprintf("instance %s is unreachable and may not support level %d: upgrade it, or wait %v if it has exited",
				name, to, i.cfg.forgetAfter()))
		default:
			waits = append(waits, fmt.Sprintf("instance %s supports only level %d: upgrade it", name, r.Newest))
		}
	}
	slices.Sort(waits)
	if more := len(waits) - maxMissing; more > 0 {
		waits = append(waits[:maxMissing], fmt.Sprintf("%d more instances must be upgraded", more))
	}
	return waits, !ap.census.outstanding() && time.Since(ap.census.requestedAt) >= reportGrace
}
