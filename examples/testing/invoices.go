// Package invoices is the application of the guide docs/testing.md. Its workers issue invoice
// numbers under a lock, and its tests show that a lock without fencing issues duplicates.
//
//	go test ./examples/testing             # the corrected store passes
//	go test ./examples/testing -unfenced   # the store without a fencing check fails
//	go test -tags long ./examples/testing  # also inject random faults
package invoices

import (
	"context"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/lock/fence"
)

// Store is an external database that holds the last invoice number.
type Store interface {
	Load(ctx context.Context, token int64) (int64, error)
	Save(ctx context.Context, token, number int64) error
}

// Issue returns a new invoice number. It must never return the same number twice.
func Issue(ctx context.Context, node lock.Node, store Store) (int64, error) {
	held, err := lock.New(node, "/locks/invoices").Acquire(ctx)
	if err != nil {
		return 0, err
	}
	// Ignore an error from Release: the lock is then already lost, or is released in the
	// background.
	defer func() { _ = held.Release(ctx) }()
	last, err := store.Load(held.Context(), held.Token())
	if err != nil {
		return 0, err
	}
	return last + 1, store.Save(held.Context(), held.Token(), last+1)
}

// UnfencedStore has a bug: it ignores the fencing token, so it accepts a delayed request from a
// worker that has lost the lock.
type UnfencedStore struct{ last atomic.Int64 }

// Load implements Store.
func (s *UnfencedStore) Load(context.Context, int64) (int64, error) { return s.last.Load(), nil }

// Save implements Store.
func (s *UnfencedStore) Save(_ context.Context, _, number int64) error {
	s.last.Store(number)
	return nil
}

// FencedStore rejects a request if it has seen a higher token.
type FencedStore struct {
	checker *fence.Checker
	last    atomic.Int64
}

// NewFencedStore returns an empty store.
func NewFencedStore() *FencedStore {
	return &FencedStore{checker: fence.NewChecker(fence.NewMemory())}
}

// Load implements Store. It records the token too, so that no earlier holder can save afterwards.
func (s *FencedStore) Load(ctx context.Context, token int64) (last int64, err error) {
	err = s.checker.Do(ctx, "invoices", token, func(context.Context) error {
		last = s.last.Load()
		return nil
	})
	return last, err
}

// Save implements Store.
func (s *FencedStore) Save(ctx context.Context, token, number int64) error {
	return s.checker.Do(ctx, "invoices", token, func(context.Context) error {
		s.last.Store(number)
		return nil
	})
}
