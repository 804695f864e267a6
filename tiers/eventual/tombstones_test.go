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

// The absent member has updated all znodes without replicating that. Neither those whose tombstones
// are dropped nor the others may return with it.
func TestAbsentMemberDoesNotHoldTombstonesOfEndedSessions(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		s := newTombstoneSim(t, 0, disks)
		s.begin("absent")
		session := s.open(s.a)
		departed := s.populate(s.a, session)
		deleted := append(s.populate(s.a, 0), s.populate(s.a, s.open(s.a))...)
		s.isolateX()
		for _, path := range departed[1:] {
			s.x.do(t, 0, set(path, "unreplicated"))
		}
		s.updateAndDelete(deleted)
		s.stop(s.x)
		s.register.set(func() { s.register.lives[session] = LifeEnded })
		s.a.do(t, session, tiers.Op{Kind: tiers.OpCloseSession})
		for _, path := range departed {
			s.exists[path] = false
		}
		<-time.After(dropTime)
		s.wantTombstones(false, departed, s.a, s.b, s.y)
		s.wantTombstones(true, deleted, s.a, s.b, s.y)

		s.net.Heal()
		s.start(s.x)
		for range 500 {
			s.check(s.a, s.b, s.y)
			<-time.After(10 * time.Millisecond)
		}
		s.converge()
		s.check(s.members...)
		<-time.After(dropTime)
		s.wantTombstones(false, append(departed, deleted...), s.a, s.b, s.y) // x lists losses
	})
}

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
