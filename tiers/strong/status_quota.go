package strong

import (
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
)

const (
	// excessWindow is the minimum time between two warnings about the same quota limit.
	excessWindow = time.Minute
	maxExcesses  = 1024
)

// quotaLogger logs rate-limited warnings about exceeded quotas.
type quotaLogger struct {
	*engine
	excesses map[tree.Excess]time.Time // last warning times; used only by the FSM goroutine
}

// exceeded logs that a write exceeded a quota limit that is not enforced. Only the leader logs the
// warning. It runs on the goroutine that applies the log.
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
	kind, change := "soft", "delete unneeded znodes or raise the quota"
	if x.Hard {
		kind = "hard"
		change = "start the members with --enforce-quota to reject such writes, or raise the limit"
	}
	q.log.Warn(
		"a quota is exceeded in a subtree",
		"path", x.Path, "of", x.What, "used", x.Used, "limit", x.Limit,
		"kind", kind, "change", change,
	)
}
