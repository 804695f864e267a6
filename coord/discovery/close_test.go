package discovery_test

import (
	"sync"
	"testing"

	"github.com/strata-coord/strata/coord/discovery"
)

func TestConcurrentClosesWaitForDeregistrationOnFakeTime(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		m.Backend = slowDeleteTier{m.Backend}
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		var closers sync.WaitGroup
		for range 2 {
			closers.Go(func() {
				if err := r.Close(); err != nil {
					t.Errorf("Close() = %v, want nil", err)
				}
				if r.Registered() {
					t.Error("Registered() after Close = true, want false")
				}
			})
		}
		closers.Wait()
	})
}
