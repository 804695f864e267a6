package searchcluster

import (
	"context"
	"log/slog"
	"strings"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// SuspendedVoters is the subject that counts the spare voters whose vote a leader has suspended.
const SuspendedVoters = "suspended spare voters"

// CountSuspensions returns a logger for a member that counts [SuspendedVoters] in checked, and
// passes all records to log.
func CountSuspensions(log *slog.Logger, checked *longtest.Coverage) *slog.Logger {
	return slog.New(suspensionCounter{log.Handler(), checked})
}

type suspensionCounter struct {
	slog.Handler
	checked *longtest.Coverage
}

func (c suspensionCounter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return suspensionCounter{c.Handler.WithAttrs(attrs), c.checked}
}

func (c suspensionCounter) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "demoted a spare voter") {
		c.checked.Add(SuspendedVoters, 1)
	}
	return c.Handler.Handle(ctx, r)
}
