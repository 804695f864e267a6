package coord

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// A member tells that its state machine, or its disk, does not get on, and since when.
func TestHangs(t *testing.T) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := layLifeCluster(t, 1, 1, disks, nil)
		disk := simdisk.New(1, time.Millisecond)
		c.members[0].disk = disk
		c.begin()
		defer c.close()
		n := c.members[0].now()
		told := func(want string, least time.Duration) {
			t.Helper()
			list := n.Hangs()
			if len(list) != 1 || !strings.Contains(list[0].What, want) || list[0].For < least {
				t.Errorf("it tells %+v; want %q, for %v", list, want, least)
			}
		}
		well := func() {
			t.Helper()
			<-time.After(time.Second)
			if list := n.Hangs(); len(list) > 0 || n.ReadyErr() != nil || n.Disk().Trouble != "" {
				t.Errorf("it tells %+v, %v, %+v", list, n.ReadyErr(), n.Disk())
			}
		}

		until := make(chan struct{})
		hangStateMachine(t, n.Tier(), until)
		<-time.After(2 * time.Second)
		told("the state machine is stuck at log entry ", 2*time.Second)
		if err := n.ReadyErr(); err != nil {
			t.Errorf("after two seconds: %v", err)
		}
		<-time.After(4 * time.Second)
		if err := n.ReadyErr(); err == nil || !strings.Contains(err.Error(), "the state machine") {
			t.Errorf("after six seconds: %v", err)
		}
		close(until)
		well()

		disk.Set(simdisk.Faults{Stall: true})
		p := n.Tier().Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/b",
			tiers.Persistent)}})
		<-time.After(2 * time.Second)
		told("a write to the log is stalled", time.Second)
		if d := n.Disk(); d.Trouble == "" || d.Fsync.Count == 0 {
			t.Errorf("the disk: %+v", d)
		}
		disk.Set(simdisk.Faults{})
		if _, err := p.Wait(t.Context()); err != nil {
			t.Error(err)
		}
		well()
	})
}

// hangStateMachine makes the goroutine that applies the log wait for until.
func hangStateMachine(t *testing.T, tier tiers.Tier, until <-chan struct{}) {
	for hangs := make(chan bool, 1); ; {
		var registered atomic.Bool
		p := tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion}}})
		p.Then(func(tiers.Receipt, error) {
			late := registered.Load() // else it may be this goroutine that would wait
			if hangs <- late; late {
				<-until
			}
		})
		registered.Store(true)
		if <-hangs {
			return
		}
	}
}
