package sideband

import (
	"context"
	"time"
)

// SavedStatePhase is the availability of a member's saved state: the replicated tree that it had
// before a restart, for as long as it has not caught up with a leader. The type savedState in
// package strong explains how a member obtains that state.
type SavedStatePhase int

const (
	// SavedUnusable means that the member must not show its state, for example because it was
	// removed.
	SavedUnusable SavedStatePhase = iota
	// SavedReplaying means that the member has yet to apply the log entries that it had applied
	// before.
	SavedReplaying
	// SavedWithheld means that the state is complete, but that a leader may still replace it soon,
	// or that its age is unknown.
	SavedWithheld
	// SavedServed means that readonly routes return the state.
	SavedServed
)

// SavedStateSource is a replica that can have a saved state.
type SavedStateSource interface {
	// SavedState returns the phase of the saved state. If that is SavedServed, the replica contains
	// every write that was committed before asOf.
	SavedState() (asOf time.Time, phase SavedStatePhase)
}

type withholdKey struct{}

// WithholdSavedState marks ctx as belonging to a reader that must not see a saved state, for
// example because it may already have a newer one. For that reader, the member has no state until
// it has caught up. The mark is in the context because it must cross every wrapper of a tier,
// including those of applications.
func WithholdSavedState(ctx context.Context) context.Context {
	return context.WithValue(ctx, withholdKey{}, true)
}

// SavedStateOf returns the saved state of s as the reader with this context may use it. s may be
// nil.
func SavedStateOf(ctx context.Context, s SavedStateSource) (asOf time.Time, phase SavedStatePhase) {
	if s == nil || ctx.Value(withholdKey{}) != nil {
		return time.Time{}, SavedUnusable
	}
	return s.SavedState()
}

// SavedStatePendingError is the refusal of a read with Query.Prefix in the phase SavedReplaying or
// SavedWithheld. It lets a reader in the member's process apply a restriction that the saved state
// records, without exposing that state to applications.
type SavedStatePendingError struct {
	Refusal   error  // the error that other readers receive
	Replaying bool   // Data may be older than the saved state
	Data      []byte // the znode's data; nil if it is missing or protected
}

func (e *SavedStatePendingError) Error() string { return e.Refusal.Error() }
func (e *SavedStatePendingError) Unwrap() error { return e.Refusal }
