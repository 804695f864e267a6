package discovery

import (
	"context"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
)

// drainCheckTimeout limits how long a new registration tries to read its service's settings.
const drainCheckTimeout = time.Minute

// warnIfDrained logs a warning if an operator's drain applies to the instance, which has just
// registered. The drain may have been meant for an earlier instance with the same ID.
func (r *Registration) warnIfDrained(ctx context.Context, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, drainCheckTimeout)
	defer cancel()
	dir := steps.Parent(r.path)
	var s *settings
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		s, err = settingsStore{r.tier, dir}.readReplica(ctx)
		return err
	})
	if err != nil {
		return
	}

	own, _ := r.desired()
	shown := s.apply(&own)
	if shown == &own {
		return
	}
	log.Warn(`the instance starts drained and receives no calls; if the drain was meant for an earlier instance with this ID, undo it with "strata services drain --undo"`,
		"service", dir, "id", own.ID, "reason", shown.Why, "by", shown.By,
		"age", max(time.Since(shown.Since), 0).Round(time.Second))
}
