// Package stall lets a session find out that its writes do not reach the cluster, even though its
// heartbeats do. docs/internals/sessions.md explains how it then acts.
package stall

import (
	"context"
	"time"
)

// Reporter is the part of a session table that detects writes that do not arrive.
type Reporter interface {
	// WritesStalledFor returns a lower bound on the time for which writes to the replicated tree
	// have been sent without any of their bytes being confirmed. A slow transfer, a write that is
	// waiting for a disk, and the lack of a leader or a member to send to are not stalls. The
	// caller must poll it, because a stall may be measured only from the first call that observes
	// it.
	WritesStalledFor() time.Duration
}

type reporterKey struct{}

// RequestReporter returns a context for opening a session, with which the session table stores
// its Reporter in *to. Unlike a type assertion, that also works through wrappers of the table.
func RequestReporter(ctx context.Context, to *Reporter) context.Context {
	return context.WithValue(ctx, reporterKey{}, to)
}

// OfferReporter passes r to the caller of [RequestReporter], if there is one.
func OfferReporter(ctx context.Context, r Reporter) {
	if to, ok := ctx.Value(reporterKey{}).(*Reporter); ok {
		*to = r
	}
}
