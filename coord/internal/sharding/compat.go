package sharding

import (
	"context"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// barrierData is what a coordinator writes into the parent of all assignments at the start of its
// term. A coordinator of release 0.3.0 writes no data.
const barrierData = `{"seats":true}`

// awaitOldCoordinator reports true once a coordinator of release 0.3.0 has had time to assign
// shards to a new registration. Such a coordinator writes no [Seat], and ignores the copies that an
// instance has retained. It reports false when ctx is done.
func (r *Records) awaitOldCoordinator(ctx context.Context, s *session.Session) bool {
	const interval = time.Second
	// After an outage, the election can take a session timeout, and a newer release can win it.
	limit := s.Timeout() + 2*maxSettleTime
	for seen := time.Duration(0); seen <= limit; seen += interval {
		if retry.Sleep(ctx, interval) != nil {
			return false
		}
		view, err := steps.Consistent(s.Tier()).Read(ctx,
			tiers.Query{Path: r.assignmentsPath(), Want: tiers.WantData})
		if err != nil || len(view.Data) > 0 {
			seen = 0
		}
	}
	return true
}
