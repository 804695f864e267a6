package coordtest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
)

// Three instances compete for a lock while random faults occur.
func ExampleCluster_RandomFaults() {
	test := func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.SessionTimeout = 5 * time.Second
		}))
		for i := range 3 {
			c.Go(i, func(ctx context.Context) {
				for ctx.Err() == nil {
					if held, err := lock.New(c.Node(i), "/locks/job").Acquire(ctx); err == nil {
						<-held.Context().Done() // the application would work here
					}
					<-time.After(time.Second)
				}
			})
		}
		c.RandomFaults(2 * time.Minute)
	}
	// In a test file, this is func TestJob(t *testing.T).
	_ = func(t *testing.T) { synctest.Test(t, test) }
}
