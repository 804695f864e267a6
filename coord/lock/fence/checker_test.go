package fence_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func wantStale(t *testing.T, err error, token, highest int64) {
	t.Helper()
	var stale *fence.StaleTokenError
	if !errors.As(err, &stale) || !errors.Is(err, fence.ErrStaleToken) ||
		*stale != (fence.StaleTokenError{Resource: "db", Token: token, Highest: highest}) {
		t.Errorf("error = %v, want a StaleTokenError with token %d and highest token %d",
			err, token, highest)
	}
}

func TestCheckRejectsStaleAndInvalidTokens(t *testing.T) {
	t.Parallel()
	c := fence.NewChecker(nil)
	for _, token := range []int64{3, 3, 7, 7} {
		if err := c.Check(t.Context(), "db", token); err != nil {
			t.Errorf("Check(%d) = %v, want nil", token, err)
		}
	}
	wantStale(t, c.Check(t.Context(), "db", 6), 6, 7)
	if err := c.Check(t.Context(), "another", 1); err != nil {
		t.Errorf("Check of another resource = %v, want nil", err)
	}
	for _, none := range []int64{0, -1} {
		if err := c.Check(t.Context(), "db", none); !errors.Is(err, fence.ErrNoToken) {
			t.Errorf("Check(%d) = %v, want ErrNoToken", none, err)
		}
	}
}

// failingStore is a fence.Store whose writes always fail.
type failingStore struct{}

var errDisk = errors.New("no space left")

// mustNotRun returns a function for Checker.Do that fails the test if it is called.
func mustNotRun(t *testing.T) func(context.Context) error {
	return func(context.Context) error {
		t.Error("Do called its function, want the call rejected")
		return nil
	}
}

func (failingStore) Raise(context.Context, string, int64) (int64, error) { return 0, errDisk }

func TestDoFailsClosedWhenStoreFails(t *testing.T) {
	t.Parallel()
	c := fence.NewChecker(failingStore{})
	err := c.Do(t.Context(), "db", 1, mustNotRun(t))
	if !errors.Is(err, errDisk) {
		t.Errorf("Do = %v, want errDisk", err)
	}
}

func TestDoReturnsErrorOfFunction(t *testing.T) {
	t.Parallel()
	c := fence.NewChecker(nil)
	if err := c.Do(t.Context(), "db", 2, func(context.Context) error { return errDisk }); err != errDisk {
		t.Errorf("Do = %v, want errDisk", err)
	}
	wantStale(t, c.Do(t.Context(), "db", 1, mustNotRun(t)), 1, 2)
}

// A call with a higher token cancels the running call of the previous holder, and starts only after
// that has returned.
func TestDoCancelsAndAwaitsPreviousHolder(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := fence.NewChecker(nil)
		var ended time.Time
		old := make(chan error, 1)
		go func() {
			old <- c.Do(t.Context(), "db", 5, func(ctx context.Context) error {
				<-ctx.Done()
				<-time.After(3 * time.Second) // slow to stop
				ended = time.Now()
				return context.Cause(ctx)
			})
		}()
		synctest.Wait()
		if err := c.Do(t.Context(), "another", 9,
			func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := c.Do(ctx, "db", 6, mustNotRun(t)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do that times out while waiting = %v, want DeadlineExceeded", err)
		}
		// Token 5 is now stale, even though no call with token 6 has run.
		wantStale(t, c.Do(t.Context(), "db", 5, mustNotRun(t)), 5, 6)
		if err := c.Do(t.Context(), "db", 7, func(context.Context) error {
			if ended.IsZero() {
				t.Error("the new call started before the previous one returned")
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		wantStale(t, <-old, 5, 6)
	})
}

// With random tokens, concurrent calls always share one token, and tokens never decrease.
func TestDoNeverRunsDifferentTokensConcurrently(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		faketime.Test(t, func(t *testing.T) {
			c := fence.NewChecker(nil)
			var mu sync.Mutex
			running := make(map[int64]int)
			var last int64
			ran, refused := 0, 0
			var wg sync.WaitGroup
			for i := range uint64(30) {
				rng := rand.New(rand.NewPCG(seed, i))
				wg.Go(func() {
					for n := range 10 {
						token := int64(n + 1 + rng.IntN(3))
						err := c.Do(t.Context(), "db", token, func(ctx context.Context) error {
							mu.Lock()
							running[token]++
							if len(running) != 1 || token < last {
								t.Errorf("token %d started with running tokens %v after token %d, want one token that never decreases",
									token, running, last)
							}
							last = token
							ran++
							mu.Unlock()
							<-time.After(time.Duration(rng.IntN(100)) * time.Millisecond)
							mu.Lock()
							if running[token]--; running[token] == 0 {
								delete(running, token)
							}
							mu.Unlock()
							return nil
						})
						if err != nil {
							mu.Lock()
							refused++
							mu.Unlock()
							if !errors.Is(err, fence.ErrStaleToken) {
								t.Error(err)
							}
						}
						<-time.After(time.Duration(rng.IntN(300)) * time.Millisecond)
					}
				})
			}
			wg.Wait()
			if ran < 20 || refused < 20 {
				t.Errorf("%d calls ran and %d were rejected, want at least 20 of each",
					ran, refused)
			}
		})
	}
}

func ExampleChecker_Do() {
	checker := fence.NewChecker(nil)
	ctx := context.Background()
	write := func(ctx context.Context) error { return ctx.Err() }
	fmt.Println(checker.Do(ctx, "users/00", 33, write)) // the first holder, which then pauses
	fmt.Println(checker.Do(ctx, "users/00", 34, write)) // the next holder
	fmt.Println(checker.Do(ctx, "users/00", 33, write))
	// Output:
	// <nil>
	// <nil>
	// users/00: stale fencing token 33: the highest token seen is 34
}

// One call of the previous holder can be waiting for another, for example at a mutex.
func TestDoCancelsAllEarlierCallsBeforeWaiting(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		checker := fence.NewChecker(nil)
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		secondCanceled := make(chan struct{})
		for _, f := range []func(context.Context) error{
			func(context.Context) error { <-secondCanceled; return nil },
			func(ctx context.Context) error { <-ctx.Done(); close(secondCanceled); return nil },
		} {
			calls.Go(func() { checker.Do(ctx, "db", 1, f) })
			synctest.Wait()
		}

		if err := checker.Do(ctx, "db", 2, func(context.Context) error { return nil }); err != nil {
			t.Errorf("Do() with a higher token = %v, want nil", err)
		}
	})
}
