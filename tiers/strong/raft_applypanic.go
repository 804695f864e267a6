package strong

import (
	"context"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/internal/logqueue"
)

// panicFlushTimeout limits how long a slow log output keeps a member alive after a panic.
const panicFlushTimeout = time.Second

// logApplyPanic calls step, which decodes or applies a log entry. If step panics, it logs the
// entry's index, and waits for the queued log to write it.
//
// The panic then continues. The process must end, because the tree may be half changed, and
// skipping the entry would make the replicas diverge.
func logApplyPanic(log *slog.Logger, index uint64, step func()) {
	returned := false
	defer func() {
		if returned {
			return
		}
		log.Error("panic while applying a log entry; if it recurs, see docs/troubleshooting.md#a-log-entry-stops-every-member",
			"index", index)
		ctx, cancel := context.WithTimeout(context.Background(), panicFlushTimeout)
		defer cancel()
		logqueue.Flush(ctx, log)
	}()
	step()
	returned = true
}
