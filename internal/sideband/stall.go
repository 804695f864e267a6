package sideband

import (
	"context"
	"time"
)

// StallReporter is the part of a session table that detects writes that do not reach the cluster,
// even though heartbeats do. docs/internals/sessions.md explains how a session then acts.
type StallReporter interface {
	// WritesStalledFor returns a lower bound on the time for which writes to the replicated tree
	// have been sent without any of their bytes being confirmed. A slow transfer, a write that is
	// waiting for a disk, and the lack of a leader or a member to send to are not stalls. The
	// caller must poll it, because a stall may be measured only from the first call that observes
	// it.
	WritesStalledFor() time.Duration
}

type reporterKey struct{}

// RequestStallReporter returns a context for opening a session, with which the session table stores
// its StallReporter in *to. Unlike a type assertion, that also works through wrappers of the table.
func RequestStallReporter(ctx context.Context, to *StallReporter) context.Context {
	return context.WithValue(ctx, reporterKey{}, to)
}

// OfferStallReporter passes r to the caller of [RequestStallReporter], if there is one.
func OfferStallReporter(ctx context.Context, r StallReporter) {
	if to, ok := ctx.Value(reporterKey{}).(*StallReporter); ok {
		*to = r
	}
}
