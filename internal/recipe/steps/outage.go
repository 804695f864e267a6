package steps

import "github.com/strata-coord/strata/tiers"

// ReadinessReporter is a node, an agent or a wrapper of one that knows whether it can serve
// requests.
type ReadinessReporter interface{ ReadyErr() error }

// OutageErr returns an error if the node behind p is known to reach no quorum. Unlike
// [tiers.Alone], it includes an agent that reaches no member at all.
func OutageErr(p tiers.Provider) error {
	node := NodeOf(p)
	if tiers.Alone(node) {
		return tiers.ErrUnavailable
	}
	if r, ok := node.(ReadinessReporter); ok {
		return r.ReadyErr()
	}
	return nil
}
