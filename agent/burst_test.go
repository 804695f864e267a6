package agent_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// The responses exceed the limit at which a member closes a connection that it cannot pause.
func TestBurstOfLargeReadsKeepsConnectionAndLocks(t *testing.T) {
	longtest.Require(t) // the tests of the agent's client cover the pause quickly
	const values, size = 150, 1_000_000
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
	for _, tc := range []struct {
		name            string
		secure, relayed bool
		rate            int
	}{
		{name: "slow link", rate: 3_000_000},
		{name: "fast link"},
		{name: "relay", relayed: true},
		{name: "slow link to a relay with TLS", secure: true, relayed: true, rate: 1_000_000},
	} {
		t.Run(tc.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l, upstream := newLinks(t, 1, tc.secure), 0
				for i := range values {
					if _, err := data.Put(t.Context(), l.Node(0), fmt.Sprint("/", i), value(i)); err != nil {
						t.Fatal(err)
					}
				}
				if tc.relayed {
					upstream = l.addAgent(0)
				}
				node := l.addAgent(upstream)
				a := l.Agent(node)
				held := l.acquire(a, "/locks/job", time.Second)
				l.SetLatency(5*time.Millisecond, 5*time.Millisecond)
				l.degrade(node, tc.rate, 0)

				ctx := l.within(5 * time.Minute)
				var readers sync.WaitGroup
				for i := range values {
					readers.Go(func() {
						got, _, err := a.Get(ctx, fmt.Sprint("/", i))
						if err != nil || bytes.Count(got, []byte{byte(i)}) != size {
							t.Errorf("Get(/%d) = %d bytes, %v; want its value", i, len(got), err)
						}
					})
					if i == 0 { // the other reads arrive while the first response is being sent
						time.Sleep(2 * time.Millisecond)
					}
				}
				time.Sleep(20 * time.Millisecond)
				second := l.acquire(a, "/locks/second", 5*time.Minute)
				readers.Wait()

				wantHeld(t, held)
				wantHeld(t, second)
				if n := a.Stats().Reconnects; n != 0 {
					t.Errorf("the agent reconnected %d times, want 0", n)
				}
			})
		})
	}
}
