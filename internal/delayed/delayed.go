// Package delayed declares the methods through which package tiers controls a request that another
// Strata package delays. Package tiers finds them by type assertion. They are declared here so that
// their implementations can be checked at compile time, without being public.
package delayed

import "context"

// Txn is a handle to a transaction that is, or was, held in a queue. The tier stores the handle in
// the transaction's Place.Order. ID is tiers.WriteID, which this package cannot import.
type Txn[ID any] interface {
	// WriteID returns the transaction's ID, or zero while it is queued.
	WriteID() ID
	// Withdraw rejects the transaction if it is still queued, so that it is never applied. It
	// reports whether it did.
	Withdraw(cause error) bool
}

// Flusher is a handle, in Place.Order, to a transaction that is being prechecked and has no ID yet.
type Flusher interface {
	// Flush submits the transaction without waiting for the check.
	Flush()
}

// StartError rejects a transaction that must be submitted again once the node has started.
type StartError interface {
	error
	// AwaitStart waits until the transaction may be submitted again.
	AwaitStart(ctx context.Context) error
}
