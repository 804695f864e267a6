package discovery_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// The session's lease runs out while the registration's create is queued in the agent.
func TestRegisterOutlastsOutageThatEndsItsSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		i := c.AddAgent()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if _, err := lock.New(c.Agent(i), "/locks/db").Acquire(ctx); err != nil {
			t.Fatal(err)
		}
		c.Isolate(i)
		defer time.AfterFunc(10*time.Second, c.Heal).Stop()
		time.Sleep(6 * time.Second)
		r, err := discovery.Register(ctx, c.Agent(i), "/services/api",
			discovery.Instance{ID: "a", Addr: "10.9.0.1:80"})
		if err != nil {
			t.Fatalf("Register during an outage of 10s = %v, want nil", err)
		}
		defer r.Close()
		if _, err := discovery.Get(ctx, c.Node(0), "/services/api", "a"); err != nil {
			t.Errorf("Get after Register = %v, want nil", err)
		}
	})
}
