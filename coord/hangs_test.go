package coord

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

func TestHangDetectionReportsStuckStateMachineAndDisk(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, 1, 1, nil)
		disk := simdisk.New(1, time.Millisecond)
		c.members[0].disk = disk
		c.startAll()
		defer c.close()
		n := c.members[0].current()
		expectHang := func(want string, minDuration time.Duration) {
			t.Helper()
			list := n.Hangs()
			if len(list) != 1 || !strings.Contains(list[0].What, want) || list[0].For < minDuration {
				t.Errorf("Hangs() = %+v, want one with %q for at least %v", list, want, minDuration)
			}
		}
		expectHealthy := func() {
			t.Helper()
			<-time.After(time.Second)
			if list := n.Hangs(); len(list) > 0 || n.ReadyErr() != nil || n.Disk().Trouble != "" {
				t.Errorf("Hangs() = %+v, ReadyErr() = %v, Disk() = %+v, want a healthy member",
					list, n.ReadyErr(), n.Disk())
			}
		}

		resume := make(chan struct{})
		hangStateMachine(t, n.Tier(), resume)
		<-time.After(2 * time.Second)
		expectHang("the state machine is stuck at log entry ", 2*time.Second)
		if err := n.ReadyErr(); err != nil {
			t.Errorf("ReadyErr() after a 2s hang = %v, want nil", err)
		}
		<-time.After(4 * time.Second)
		if err := n.ReadyErr(); err == nil || !strings.Contains(err.Error(), "the state machine") {
			t.Errorf("ReadyErr() after a 6s hang = %v, want an error about the state machine", err)
		}
		close(resume)
		expectHealthy()

		disk.Set(simdisk.Faults{Stall: true})
		p := n.Tier().Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/b",
			tiers.Persistent)}})
		<-time.After(2 * time.Second)
		if slow := n.Status().Slow; len(slow) != 1 {
			t.Errorf("Status().Slow = %q, want the disk", slow)
		}
		<-time.After(3100 * time.Millisecond)
		expectHang("a write to the log is stalled", 5*time.Second)
		if d := n.Disk(); d.Trouble == "" || d.Fsync.Count == 0 {
			t.Errorf("Disk() = %+v, want Trouble and fsync statistics", d)
		}
		disk.Set(simdisk.Faults{})
		if _, err := p.Wait(t.Context()); err != nil && !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Error(err)
		}
		expectHealthy()
	})
}

// hangStateMachine blocks the goroutine that applies the log until resume is closed.
func hangStateMachine(t *testing.T, tier tiers.Tier, resume <-chan struct{}) {
	for hangs := make(chan bool, 1); ; {
		var registered atomic.Bool
		p := tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion}}})
		p.Then(func(tiers.Receipt, error) {
			late := registered.Load() // otherwise the callback may be running on the test's goroutine
			if hangs <- late; late {
				<-resume
			}
		})
		registered.Store(true)
		if <-hangs {
			return
		}
	}
}
