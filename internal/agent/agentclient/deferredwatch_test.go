package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestWatchWaitsForStaleMember(t *testing.T) {
	for _, writer := range []string{"agent", "during outage", "after outage"} {
		t.Run(writer, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				c, events := h.client(), make(eventChan, 10)
				write := func(when string, tier tiers.Tier) {
					if when != writer {
						return
					}
					txn := tiers.Txn{Ops: []tiers.Op{create("/ready", tiers.Persistent)}}
					if _, err := tiers.Do(t.Context(), tier, txn); err != nil {
						t.Fatal(err)
					}
				}
				watch := &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData}
				v, err := c.Read(t.Context(), tiers.Query{Path: "/ready", Watch: watch})
				if !v.Armed {
					t.Fatalf("watch not armed: %v", err)
				}
				h.kill(0)
				h.staleUntil = time.Now().Add(20*time.Second + time.Millisecond)
				h.start(0)
				<-time.After(10 * time.Second)
				if len(events) > 0 || c.Member() == "" {
					t.Fatalf("connected to %q with %d events, want m1 and 0", c.Member(),
						len(events))
				}
				write("during outage", h.Tier)
				<-time.After(time.Until(h.staleUntil))
				write("agent", c) // the event must precede the response
				if writer != "agent" {
					<-time.After(time.Second)
					write("after outage", h.Tier)
					<-time.After(time.Second)
				}
				if len(events) != 1 {
					t.Fatalf("got %d events, want 1", len(events))
				}
				if ev := <-events; ev.Type != tiers.NodeCreated || ev.Zxid <= v.Zxid {
					t.Errorf("got %v at %v, want NodeCreated after %v", ev.Type, ev.Zxid, v.Zxid)
				}
			})
		})
	}
}

// The member catches up between two polls, so the watcher has one deferred and one live watch.
func TestDeferredWatchThatIsSetAgainFiresOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.apply(create("/a", tiers.Persistent))
		c, events := h.client(), make(eventChan, 10)
		setWatch := func() {
			watch := &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData}
			if _, err := c.Read(t.Context(), tiers.Query{Path: "/a", Watch: watch}); err != nil {
				t.Fatal(err)
			}
		}
		setWatch()
		h.kill(0)
		h.staleUntil = time.Now().Add(20*time.Second + time.Millisecond)
		h.start(0)
		<-time.After(time.Until(h.staleUntil))
		for change := 1; change <= 2; change++ {
			setWatch()
			h.apply(tiers.Op{Kind: tiers.OpSetData, Path: "/a", Version: tiers.AnyVersion})
			if <-time.After(time.Second); len(events) != change {
				t.Fatalf("got %d events for %d changes, want one each", len(events), change)
			}
		}
	})
}
