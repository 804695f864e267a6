// Package savedstate decides which readers may see a member's saved state: the replicated tree that
// it had before a restart, for as long as it has not caught up with a leader. The type savedState
// in package strong explains how a member obtains that state.
package savedstate

import (
	"context"
	"time"
)

// Phase is the availability of a saved state.
type Phase int

const (
	// Unusable means that the member must not show its state, for example because it was removed.
	Unusable Phase = iota
	// Replaying means that the member has yet to apply the log entries that it had applied before.
	Replaying
	// Withheld means that the state is complete, but that a leader may still replace it soon, or
	// that its age is unknown.
	Withheld
	// Served means that readonly routes return the state.
	Served
)

// Source is a replica that can have a saved state.
type Source interface {
	// SavedState returns the phase of the saved state. If that is Served, the replica contains every
	// write that was committed before asOf.
	SavedState() (asOf time.Time, phase Phase)
}

type withholdKey struct{}

// Withhold marks ctx as belonging to a reader that must not see a saved state, for example because
// it may already have a newer one. For that reader, the member has no state until it has caught up.
// The mark is in the context because it must cross every wrapper of a tier, including those of
// applications.
func Withhold(ctx context.Context) context.Context {
	return context.WithValue(ctx, withholdKey{}, true)
}

// Of returns the saved state of s as the reader with this context may use it. s may be nil.
func Of(ctx context.Context, s Source) (asOf time.Time, phase Phase) {
	if s == nil || ctx.Value(withholdKey{}) != nil {
		return time.Time{}, Unusable
	}
	return s.SavedState()
}

// PendingError is the refusal of a read with Query.Prefix in the phase Replaying or Withheld. It
// lets a reader in the member's process apply a restriction that the saved state records, without
// exposing that state to applications.
type PendingError struct {
	Refusal   error  // the error that other readers receive
	Replaying bool   // Data may be older than the saved state
	Data      []byte // the znode's data; nil if it is missing or protected
}

func (e *PendingError) Error() string { return e.Refusal.Error() }
func (e *PendingError) Unwrap() error { return e.Refusal }
