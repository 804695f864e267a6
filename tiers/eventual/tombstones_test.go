package eventual

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestHeldTombstonesLeaveMemoryForOtherTiers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) { cfg.Memory = membudget.New(cfg.Name, 8<<20) })
		a := c.members[0]
		c.stop(c.members[1])
		c.until("m2 is dead", func() bool { return a.memberInfo("m2").State == Dead })
		a.do(t, id, open(time.Hour))
		var err error
		for i := 0; err == nil && i < 10_000; i++ {
			op := create(fmt.Sprint("/services/", i), tiers.Ephemeral)
			_, err = tiers.Do(t.Context(), a.tier, tiers.Txn{Session: id, Ops: []tiers.Op{op}})
			if err == nil {
				a.do(t, id, remove(op.Path))
			}
		}
		if !errors.Is(err, tiers.ErrNoSpace) || !strings.Contains(err.Error(), "m2") {
			t.Errorf("last create = %v, want ErrNoSpace that names m2", err)
		}
		if err := a.tier.cfg.Memory.Admit(50_000, false); err != nil {
			t.Errorf("Admit for another tier = %v, want nil", err)
		}
	})
}
