package lockholders

import (
	"context"
	"math/rand/v2"

	"github.com/strata-coord/strata/coord/lock"
)

// Attempt holds the parameters of one call of a [Recipe].
type Attempt struct {
	Node lock.Node
	Rand *rand.Rand
	Try  bool // fail with lock.ErrHeld instead of waiting
}

// Recipe acquires a lock once. The [Contender] fills in the token of the Grant.
type Recipe func(ctx context.Context, a Attempt) (*lock.Held, Grant, error)

// Mutex returns a recipe that acquires the mutex at path.
func Mutex(path string, opts ...lock.Option) Recipe {
	return func(ctx context.Context, a Attempt) (*lock.Held, Grant, error) {
		m := lock.New(a.Node, path, opts...)
		held, err := choose(a.Try, m.TryAcquire, m.Acquire)(ctx)
		return held, Grant{Lock: path}, err
	}
}

// RWMutex returns a recipe that acquires the read-write lock at path, for reading in two of three
// calls.
func RWMutex(path string, opts ...lock.Option) Recipe {
	return func(ctx context.Context, a Attempt) (*lock.Held, Grant, error) {
		m := lock.NewRW(a.Node, path, opts...)
		if a.Rand.IntN(3) > 0 {
			held, err := choose(a.Try, m.TryRLock, m.RLock)(ctx)
			return held, Grant{Lock: path, Shared: true}, err
		}
		held, err := choose(a.Try, m.TryLock, m.Lock)(ctx)
		return held, Grant{Lock: path}, err
	}
}

// Semaphore returns a recipe that acquires a random number of the five permits of the semaphore at
// path.
func Semaphore(path string, opts ...lock.Option) Recipe {
	const capacity = 5
	return func(ctx context.Context, a Attempt) (*lock.Held, Grant, error) {
		s, weight := lock.NewSemaphore(a.Node, path, capacity, opts...), 1+a.Rand.IntN(capacity)
		held, err := choose(a.Try, s.TryAcquire, s.Acquire)(ctx, weight)
		return held, Grant{Lock: path, Weight: weight, Capacity: capacity}, err
	}
}

func choose[T any](condition bool, ifTrue, ifFalse T) T {
	if condition {
		return ifTrue
	}
	return ifFalse
}
