// Package stagedread lets file sync find the values that a config.Reader has taken from a rollout,
// so that it can restore its files if a rollback leaves the znodes empty or invalid.
package stagedread

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// View is implemented by the tier that config.Reader.Read passes to its callback.
type View interface {
	// ReadAhead reads parts linearizably and in batches. Until the next call, those results serve
	// the reads of the same parts, which must set no option other than Query.Fresh.
	ReadAhead(ctx context.Context, parts []tiers.Part)
	// InRollout reports whether a rollout is changing path or one of its descendants, on any host.
	InRollout(path string) bool
	// TakeStaged returns the sorted names of the releases whose staged values have been read since
	// the previous call.
	TakeStaged() []string
	// ReportReverted notifies the rollouts that have been rolled back that the application no longer
	// uses their values, although it could not apply the current ones. It may be called after Read
	// has returned, but not concurrently with a method of the Reader.
	ReportReverted(ctx context.Context)
}
