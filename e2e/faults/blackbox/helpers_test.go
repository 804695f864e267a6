//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// eventually retries f until it succeeds, and returns its last error after -blackbox.recovery.
func eventually(ctx context.Context, f func() error) error {
	deadline := time.Now().Add(*recoveryFlag)
	for {
		final := time.Now().After(deadline)
		if err := f(); err == nil || final || !sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
}

// sleep returns false if ctx is canceled.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// concurrently calls f for all items and joins the errors.
func concurrently[T any](items []T, f func(T) error) error {
	errs := make([]error, len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { errs[i] = f(item) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

// fork returns an independent generator for another goroutine.
func fork(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())) }

func seconds(rng *rand.Rand, low, high float64) time.Duration {
	return time.Duration(1000*(low+rng.Float64()*(high-low))) * time.Millisecond
}

func pick[T any](rng *rand.Rand, items ...T) T { return items[rng.IntN(len(items))] }

func shuffled[T any](rng *rand.Rand, items []T) []T {
	items = slices.Clone(items)
	rng.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	return items
}

func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

func without[T comparable](items []T, excluded ...T) []T {
	return filter(items, func(item T) bool { return !slices.Contains(excluded, item) })
}
