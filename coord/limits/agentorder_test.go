package limits_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// Ephemeral creates are throttled whether they are sequential, concurrent or pipelined. The session
// keeps its write order even when its member crashes, and its lock releases are not delayed.
func TestThrottledSessionKeepsOrderAndReleasesLocks(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newGatedCluster(t, 3)
		gate, noisy, quiet := c.gate, c.noisy, c.quiet
		s, err := noisy.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		held, err := lock.New(noisy, "/lock").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := gate.Set([]limits.Limit{{Tag: "report", Op: "create", Rate: 10}}); err != nil {
			t.Fatal(err)
		}

		made, began := 0, time.Now()
		for ; time.Since(began) < 20*time.Second; made++ { // two session timeouts
			commit(t, noisy.Tier(), s.ID(), createOp(fmt.Sprint("/one-", made), tiers.Ephemeral))
		}
		if made < 190 || made > 210 {
			t.Errorf("%d creates in 20 seconds, want about 200", made)
		}

		// Concurrent lock acquisitions share the limit. Releases are not throttled.
		var turns atomic.Int64
		var work sync.WaitGroup
		commit(t, quiet.Tier(), 0, createOp("/turns", tiers.Persistent))
		for i := range 20 {
			commit(t, quiet.Tier(), 0, createOp(fmt.Sprint("/turns/", i), tiers.Persistent))
		}
		began = time.Now()
		for i := range 20 {
			work.Go(func() {
				for time.Since(began) < 10*time.Second {
					held, err := lock.New(noisy, fmt.Sprint("/turns/", i)).Acquire(t.Context())
					if err == nil {
						err = held.Release(t.Context())
					}
					if err != nil {
						t.Error(err)
						return
					}
					turns.Add(1)
				}
			})
		}
		if work.Wait(); turns.Load() < 70 || turns.Load() > 130 {
			t.Errorf("%d lock grants in 10 seconds, want about 100", turns.Load())
		}

		var sent []*tiers.Pending
		for i := range 200 {
			sent = append(sent, noisy.Tier().Submit(t.Context(), tiers.Txn{Session: s.ID(),
				Ops: []tiers.Op{createOp(fmt.Sprint("/many-", i), tiers.Ephemeral)}}))
		}
		began = time.Now()
		time.AfterFunc(5*time.Second, func() { c.crashNoisyMember() })
		last := tiers.Zxid(0)
		for i, x := range sent {
			r, err := x.Wait(t.Context())
			if err != nil || r.Zxid <= last {
				t.Errorf("create %d = zxid %v after %v, error %v, want increasing zxids",
					i, r.Zxid, last, err)
			}
			last = r.Zxid
		}
		if took := time.Since(began); took < 15*time.Second || took > 30*time.Second {
			t.Errorf("200 pipelined creates took %v, want about 20s", took)
		}

		began = time.Now()
		for i := range 100 {
			noisy.Tier().Submit(t.Context(), tiers.Txn{Session: s.ID(),
				Ops: []tiers.Op{createOp(fmt.Sprint("/more-", i), tiers.Ephemeral)}})
		}
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
		next, err := lock.New(quiet, "/lock").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("handing the lock to another agent took %v, want at most 1s", took)
		}
		if err := next.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
