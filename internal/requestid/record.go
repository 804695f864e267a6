package requestid

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// IsPlain reports whether id is a request ID that the caller chose, rather than zero or one that
// Strata assigned.
func IsPlain(id tiers.RequestID) bool { return id != 0 && id>>formShift < qualified }

type recordKey struct{}

// WithRecord returns a context for a write whose outcome the cluster must remember even if the
// write fails, so that it can be looked up later.
func WithRecord(ctx context.Context) context.Context {
	return context.WithValue(ctx, recordKey{}, true)
}

// NeedsRecord reports whether ctx derives from WithRecord.
func NeedsRecord(ctx context.Context) bool { return ctx.Value(recordKey{}) != nil }
