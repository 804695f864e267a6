package strong

import (
	"time"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

const (
	// excessWindow is how often the same limit is logged.
	excessWindow = time.Minute
	maxExcesses  = 1024
)

// quotas logs quotas that were exceeded.
type quotaLogger struct {
	*engine
	excesses map[tree.Excess]time.Time // when each was logged; owned by the goroutine that applies
}

// exceeded logs, at the leader, that a quota was exceeded and nothing was refused for it. It is
// called by the goroutine that applies.
func (q *quotaLogger) exceeded(x tree.Excess) {
	if q.leaderTerm() == 0 {
		return
	}
	now, key := time.Now(), x
	key.Used = 0
	if at, ok := q.excesses[key]; ok && now.Sub(at) < excessWindow {
		return
	}
	if q.excesses == nil || len(q.excesses) >= maxExcesses {
		q.excesses = make(map[tree.Excess]time.Time)
	}
	q.excesses[key] = now
	kind, change := "soft", "delete what is not needed, or raise the limit"
	if x.Hard {
		kind = "hard"
		change = "start the members with --enforce-quota to have it refused, or raise the limit"
	}
	q.log.Warn(
		"a quota is exceeded", "path", x.Path, "of", x.What, "used", x.Used, "limit", x.Limit,
		"kind", kind, "change", change,
	)
}
