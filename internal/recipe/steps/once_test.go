package steps_test

import (
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestOnceMakesConcurrentCallersWaitOnFakeTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var once steps.Once
		var callers sync.WaitGroup
		calls, start := 0, time.Now()
		for range 3 {
			callers.Go(func() {
				once.Do(func() {
					calls++
					<-time.After(time.Second)
				})
				if took := time.Since(start); took != time.Second {
					t.Errorf("Do returned after %v, want 1s", took)
				}
			})
		}
		callers.Wait()
		if calls != 1 {
			t.Errorf("the function was called %d times, want 1", calls)
		}
	})
}
