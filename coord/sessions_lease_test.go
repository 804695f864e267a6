package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// The holder's context must be canceled before the majority grants the lock again, whether or not
// the partitioned member has applied the lock.
func TestLockStaysExclusiveWhenAgentFailsOverToPartitionedMember(t *testing.T) {
	t.Parallel()
	for _, memberSawLock := range []bool{true, false} {
		faketime.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1, 3, nil)
			defer c.close()
			// The timeout leaves enough time for the failover.
			holder, err := agent.Open(t.Context(), agent.Config{Members: c.addresses(),
				Network: c.net.Host("10.0.1.1"), SessionTimeout: 20 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer holder.Close()
			var minority, majority []string
			var rival *Node
			for i, m := range c.members {
				if ip := fmt.Sprint("10.0.0.", i+1); minority == nil && m.name != holder.Member() {
					minority = []string{ip}
				} else {
					majority, rival = append(majority, ip), m.current()
				}
			}
			s, err := holder.Session(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			do(t, holder.Tier(), s.ID(), create("/services/holder", tiers.Ephemeral))
			if <-time.After(time.Second); !memberSawLock {
				c.net.Partition(minority, majority)
			}
			held, err := lock.New(holder, "/locks/one").Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
			c.net.Partition(minority, majority)
			<-time.After(5 * time.Second)
			c.net.Partition(append(minority, "10.0.1.1"), majority)
			if _, err := lock.New(rival, "/locks/one").Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
			if held.Context().Err() == nil {
				t.Errorf("two holders (member saw the lock: %v)", memberSawLock)
			}
			c.net.Heal()
		})
	}
}

// The renewal must not wait for the next batch of heartbeats, because the response to a ZooKeeper
// client's ping waits for it.
func TestHeartbeatOfIdleLockOwnerRenewsLeaseImmediately(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.startVoters(3)[0]
		l, err := n.sessions.Open(t.Context(), 10*time.Second, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		do(t, n.Tier(), l.ID, create("/lock", tiers.Ephemeral))
		for range 10 {
			<-time.After(l.Timeout / 3)
			want := time.Now().Add(l.Timeout)
			n.sessions.Touch(l.ID)
			<-time.After(20 * time.Millisecond)
			if got := n.sessions.SafeUntil(l.ID); got.Before(want) {
				t.Fatalf("not renewed after 20ms: deadline is %v short", want.Sub(got))
			}
		}
	})
}
