package strong

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// lostFuture is a Raft future that does not complete until found is closed.
type lostFuture struct{ found chan struct{} }

func (f lostFuture) Error() error { <-f.found; return nil }

func TestAwaitTimesOutIfRaftFutureNeverCompletes(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		f := lostFuture{make(chan struct{})}
		defer close(f.found)
		tier := c.members[0].currentTier()
		begun := time.Now()
		if err := tier.await(f); !errors.Is(err, tiers.ErrUnknownOutcome) ||
			time.Since(begun) > 3*tier.cfg.Patience {
			t.Errorf("await returned after %v with %v, want ErrUnknownOutcome within 3*Patience",
				time.Since(begun), err)
		}
		waits := make(chan error, 1)
		go func() { waits <- tier.await(f) }()
		synctest.Wait()
		if err := tier.Close(); err != nil {
			t.Error(err)
		}
		if err := <-waits; err == nil {
			t.Error("await of a lost future during Close = nil, want an error")
		}
	})
}

// handovers is the number of leadership transfers under load.
const handovers = 1000

func TestRepeatedHandoversLoseNoWrites(t *testing.T) {
	longtest.Require(t)
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var clients sync.WaitGroup
		acknowledged := make([][]string, len(c.members))
		for i, m := range c.members {
			m.write(t, "/"+m.name)
			clients.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					r, err := tiers.Do(
						ctx, m.currentTier(),
						tiers.Txn{
							Ops: []tiers.Op{
								create(
									fmt.Sprintf("/%s/%d-", m.name, n),
									"x", tiers.PersistentSequential,
								),
							},
						},
					)
					switch {
					case err == nil:
						acknowledged[i] = append(acknowledged[i], r.Results[0].Path[len(m.name)+2:])
					case ctx.Err() == nil:
						t.Errorf("write at %s = %v, want success", m.name, err)
						return
					}
					select {
					case <-time.After(5 * time.Millisecond):
					case <-ctx.Done():
					}
				}
			})
		}
		moved := 0
		for i := range handovers {
			leader := c.awaitLeader(t)
			handed := make(chan error, 1)
			go func() {
				callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				handed <- leader.currentTier().Handover(callCtx)
			}()
			if i%20 == 19 { // disconnect the leader during its handover
				c.net.Down(leader.ip)
				<-time.After(time.Duration(i%400) * time.Millisecond)
				c.net.Up(leader.ip)
			}
			if err := <-handed; err == nil && i%20 != 19 {
				moved++
			}
			until(t, "a leader is elected", 10*time.Second, func() bool { return c.Leader() != "" })
			writer := c.members[i%len(c.members)]
			if took := writer.write(t, fmt.Sprintf("/after%d", i)); took > 3*time.Second {
				t.Errorf("write after handover %d took %v, want at most 3s", i, took)
			}
			<-time.After(20 * time.Millisecond)
		}
		cancel()
		clients.Wait()
		if moved < handovers*9/10 {
			t.Errorf("%d of %d handovers succeeded, want at least 90%%", moved, handovers)
		}
		for i, m := range c.members {
			v, err := c.awaitLeader(t).currentTier().Read(
				t.Context(), tiers.Query{Path: "/" + m.name, Want: tiers.WantChildren},
			)
			if err != nil {
				t.Fatal(err)
			}
			if len(v.Children) < len(acknowledged[i]) || len(acknowledged[i]) < handovers {
				t.Errorf("%d writes at %s were acknowledged and %d exist, want none lost and at least %d",
					len(acknowledged[i]), m.name, len(v.Children), handovers)
			}
			for _, name := range acknowledged[i] {
				if !slices.Contains(v.Children, name) {
					t.Fatalf("%s/%s was acknowledged and is lost", m.name, name)
				}
			}
		}
	})
}

// synctest fails the test if a goroutine leaks.
func TestRepeatedRestartsLeakNoGoroutines(t *testing.T) {
	longtest.Require(t)
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		for i := range 200 {
			m := c.members[i%3]
			m.mu.Lock()
			m.running = false
			m.stop()
			stopped := m.stopped
			m.mu.Unlock()
			<-stopped
			if err := c.Start(m.name); err != nil {
				t.Fatal(err)
			}
			until(
				t, m.name+" is back", 10*time.Second,
				func() bool { return m.currentTier() != nil && c.Leader() != "" },
			)
			m.write(t, fmt.Sprintf("/%d", i))
		}
		if n := len(c.awaitLeader(t).children(t)); n != 200 {
			t.Errorf("%d znodes, want 200", n)
		}
	})
}

func TestRepeatedRestartsOnDiskLeakNoGoroutines(t *testing.T) {
	dir := t.TempDir()
	before := 0
	for i := range 15 {
		tier := openOnDisk(t, dir)
		if i == 0 {
			if err := tier.Bootstrap(
				[]Server{{Name: "alone", Address: tier.cfg.Advertise, Voter: true}},
			); err != nil {
				t.Fatal(err)
			}
		}
		if err := tier.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(tier.Close(), tier.cfg.Port.Close()); err != nil {
			t.Fatal(err)
		}
		if i == 4 {
			before = runtime.NumGoroutine()
		}
	}
	deadline := time.Now().Add(10 * time.Second)
	for runtime.NumGoroutine() > before+5 { // the last tier's goroutines exit shortly after Close
		if time.Now().After(deadline) {
			t.Fatalf("%d goroutines after 15 starts, want about %d, as after 5",
				runtime.NumGoroutine(), before)
		}
		runtime.Gosched()
	}
}
