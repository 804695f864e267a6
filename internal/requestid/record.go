package requestid

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// IsPlain reports whether id is a caller's own number, rather than zero or an ID that Strata
// assigned.
func IsPlain(id tiers.RequestID) bool { return id != 0 && id>>formShift < qualified }

type recordKey struct{}

// WithRecord returns a context for a write whose outcome must be recorded even if it fails.
func WithRecord(ctx context.Context) context.Context {
	return context.WithValue(ctx, recordKey{}, true)
}

// NeedsRecord reports whether ctx derives from WithRecord.
func NeedsRecord(ctx context.Context) bool { return ctx.Value(recordKey{}) != nil }
