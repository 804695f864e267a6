package strong

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/internal/logqueue"
)

// panicFlushTimeout limits how long a slow log output keeps a member alive after a panic.
const panicFlushTimeout = time.Second

// reportApplyPanic adds the index of a log entry to a panic, which continues. A function that
// decodes or applies the entry must defer it directly.
//
// The process must end, because the tree may be half changed, and skipping the entry would make the
// replicas diverge. The index is also in the panic's value, which the runtime prints with the
// original stack, because the log may be disabled, full or stalled.
func reportApplyPanic(log *slog.Logger, index uint64) {
	cause := recover()
	if cause == nil {
		return
	}
	log.Error("panic while applying a log entry; if it recurs, see docs/troubleshooting.md#a-log-entry-stops-every-member",
		"index", index, "panic", fmt.Sprint(cause))
	ctx, cancel := context.WithTimeout(context.Background(), panicFlushTimeout)
	defer cancel()
	logqueue.Flush(ctx, log)
	panic(fmt.Sprintf("strong: apply log entry %d: %v", index, cause)) //nolint:forbidigo // continues a panic
}
