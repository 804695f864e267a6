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

// The other members replace a paused leader.
func ExampleCluster_Pause() {
	test := func(t *testing.T) {
		c := coordtest.NewCluster(t, 3)
		paused := c.Leader()
		c.Pause(paused)
		t.Log("new leader:", c.Leader())
		c.Resume(paused)
		c.WaitReady()
	}
	_ = func(t *testing.T) { synctest.Test(t, test) }
}

// An agent's requests arrive but the responses do not, so it gives up its lock.
func ExampleCluster_Cut() {
	test := func(t *testing.T) {
		c := coordtest.NewCluster(t, 1)
		a := c.AddAgent()
		held, err := lock.New(c.Agent(a), "/locks/job").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Cut(0, a)
		<-held.Context().Done()
		c.Heal()
	}
	_ = func(t *testing.T) { synctest.Test(t, test) }
}

// A cluster grows from one voter to three, and then survives the crash of the first.
func ExampleCluster_AddMember() {
	test := func(t *testing.T) {
		c := coordtest.NewCluster(t, 1)
		c.AddMember()
		c.AddMember()
		c.Crash(0)
		t.Log("new leader:", c.Leader())
	}
	_ = func(t *testing.T) { synctest.Test(t, test) }
}

// A member that has lost its disk copies the data from the others.
func ExampleCluster_Wipe() {
	test := func(t *testing.T) {
		c := coordtest.NewCluster(t, 3)
		c.Wipe(2)
		c.Restart(2)
		c.WaitReady()
	}
	_ = func(t *testing.T) { synctest.Test(t, test) }
}
