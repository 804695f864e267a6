package eventual

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestLeaveSucceedsDespiteUnresponsivePeer(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.ProbeInterval = time.Hour })
		leaver, observer := c.members[0], c.members[1]
		c.net.Partition([]string{leaver.ip, observer.ip}, []string{c.members[2].ip})
		<-time.After(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := leaver.tier.Leave(ctx); err != nil {
			t.Error(err)
		}
		c.stop(leaver)
		if m := observer.tier.Members()[0]; m.State != Left {
			t.Errorf("%s is %v, want left", m.Name, m.State)
		}
	})
}
