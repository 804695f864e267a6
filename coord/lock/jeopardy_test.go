package lock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// The holder's member is partitioned from two others. The lock enters jeopardy, its context is
// canceled exactly at State.Until, and the next holder acquires it at least a safety margin later.
func TestPartitionedHolderStopsBeforeNextGrant(t *testing.T) {
	withRealMembers(t, func(t *testing.T, nodes []*coord.Node, network *simnet.Net) {
		ctx := t.Context()
		const timeout, margin = 10 * time.Second, time.Second // the defaults for a node's session
		last := int64(0)
		for round := range longtest.PickQuick(1, 3) {
			holder, next := nodes[round%3], nodes[(round+1)%3]
			held, err := lock.New(holder, path).Acquire(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if held.Token() <= last {
				t.Errorf("token %d after %d, want a higher token", held.Token(), last)
			}
			<-time.After(time.Duration(7*round) * time.Second)
			if s := held.State(); s.Phase != lock.Safe || time.Since(s.Renewed) > 2*time.Second {
				t.Errorf("state before the partition = %+v, want Safe and recently renewed", s)
			}
			network.Partition([]string{ip(round % 3)}, []string{ip((round + 1) % 3),
				ip((round + 2) % 3)})
			granted := make(chan time.Time, 1)
			var other *lock.Held
			go func() {
				other, err = lock.New(next, path).Acquire(ctx)
				granted <- time.Now()
			}()
			<-held.Changed()
			s := held.State()
			if s.Phase != lock.InJeopardy || time.Until(s.Until) < timeout/2 ||
				time.Until(s.Until) > timeout-timeout/3-margin {
				t.Errorf("during the partition, phase = %v with %v left, want InJeopardy with about half the timeout left",
					s.Phase, time.Until(s.Until))
			}
			<-held.Context().Done()
			ended := time.Now()
			if !ended.Equal(s.Until) {
				t.Errorf("the context was canceled %v after State.Until, want 0s",
					ended.Sub(s.Until))
			}
			at := <-granted
			if err != nil {
				t.Fatal(err)
			}
			if after := at.Sub(ended); after < margin || after > timeout {
				t.Errorf("next grant came %v after the cancellation, want %v to %v", after, margin, timeout)
			}
			var lost *lock.LostError
			if !errors.As(context.Cause(held.Context()), &lost) || lost.Reason != lock.NotRenewed {
				t.Errorf("cause = %v, want a LostError with reason NotRenewed",
					context.Cause(held.Context()))
			}
			last = other.Token()
			network.Heal()
			release(t, other)
		}
	})
}
