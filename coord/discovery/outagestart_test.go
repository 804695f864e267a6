package discovery_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// A DNS query waits two seconds for the watcher of its service.
func TestFollowStartsPromptlyFromCacheOfOfflineAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		if _, err := c.Node(0).Put(t.Context(), "/services/api/10.9.0.1:80", nil); err != nil {
			t.Fatalf("create the instance: %v", err)
		}
		a := c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.Mirror = []string{"/services"} }))
		<-time.After(2 * time.Second)
		c.Crash(0)
		<-time.After(8 * time.Second)

		start := time.Now()
		w, err := discovery.Follow(t.Context(), a, "/services/api")
		if err != nil {
			t.Fatalf("Follow: %v", err)
		}
		defer w.Close()
		if took := time.Since(start); took >= 2*time.Second {
			t.Errorf("Follow took %v, want less than 2s", took)
		}
		if _, err := w.Pick(); err != nil {
			t.Errorf("Pick = %v, want the cached instance", err)
		}
	})
}
