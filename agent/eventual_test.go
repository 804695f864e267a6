package agent_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// eventLog is a SessionWatcher that records its events.
type eventLog struct {
	id tiers.SessionID

	mu     sync.Mutex
	events []tiers.Event
}

func (l *eventLog) Session() tiers.SessionID { return l.id }

func (l *eventLog) WatchesLost(error) { l.Notify(tiers.Event{}) }

func (l *eventLog) Notify(ev tiers.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, ev)
}

func (l *eventLog) take() (events []tiers.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events, l.events = l.events, nil
	return events
}

// On an eventual route, a read's sequence number must lie between those of the last event that it
// reflects and the next event, whether a member or the cache serves it. A failover without a change
// must fire no watch.
func TestEventualReadsStayOrderedWithWatchEventsAcrossFailovers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/app/value"
		c := seeded.NewCluster(t, 3)
		a := c.Agent(c.AddAgent())
		write := func(op tiers.Op) tiers.Seq {
			t.Helper()
			op.ACL, op.Version = tiers.OpenACL, tiers.AnyVersion
			r, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{op}})
			if err != nil {
				t.Fatal(err)
			}
			return r.Seq
		}
		write(tiers.Op{Kind: tiers.OpCreate, Path: "/services/app"})
		write(tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte("0")})
		s, err := a.NewSession(t.Context(), 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		w, previous := &eventLog{id: s.ID()}, tiers.Seq(1)
		for round := range 9 {
			var positions []tiers.Seq
			read := func(spec *tiers.WatchSpec) {
				t.Helper()
				q := tiers.Query{Path: path, Want: tiers.WantData, Session: w.id, Watch: spec}
				r, err := a.Tier().Follow(context.Background(), q, nil).Wait(t.Context())
				if err != nil || string(r.View.Data) != strconv.Itoa(round) {
					t.Fatalf("round %d: Follow() = %q, %v; want the round number",
						round, r.View.Data, err)
				}
				positions = append(positions, r.View.Seq)
			}
			for range 2 { // at the member, and then from the cache
				read(&tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData})
				read(nil)
				<-time.After(2 * time.Second)
			}
			for i := 0; i < 3 && round%3 == 1; i++ {
				c.Crash(i)
				<-time.After(3 * time.Second)
				c.Restart(i)
				c.WaitReady()
			}
			if events := w.take(); len(events) > 0 {
				t.Fatalf("round %d: got %+v without a change", round, events)
			}
			written := write(tiers.Op{Kind: tiers.OpSetData, Path: path,
				Data: fmt.Append(nil, round+1)})
			events := w.take()
			if len(events) != 1 {
				t.Fatalf("round %d: got %+v, want one event before the write's result", round, events)
			}
			for _, at := range positions {
				if at < previous || at >= events[0].Seq {
					t.Errorf("round %d: read at %d, want between the events at %d and %d", round, at,
						previous, events[0].Seq)
				}
			}
			if previous = events[0].Seq; written < previous {
				t.Errorf("round %d: write at %d, want at least its event's %d",
					round, written, previous)
			}
		}
	})
}

// hookedLog is an eventLog that calls first when it receives its first event.
type hookedLog struct {
	eventLog
	once  sync.Once
	first func()
}

func (l *hookedLog) Notify(ev tiers.Event) {
	l.once.Do(l.first)
	l.eventLog.Notify(ev)
}

// The session receives a missed event while the agent recovers, and then sets a watch on cached data
// that lacks a change of the same state. The read waits for the member, even if the outage was so
// long that requests failed immediately.
func TestEventualReadDuringRecoveryIsOrderedWithMissedEvents(t *testing.T) {
	t.Run("short", func(t *testing.T) { testReadDuringRecovery(t, 5*time.Second) })
	t.Run("long", func(t *testing.T) { testReadDuringRecovery(t, 20*time.Second) })
}

func testReadDuringRecovery(t *testing.T, outage time.Duration) {
	faketime.Test(t, func(t *testing.T) {
		const first, second = "/services/first", "/services/second"
		c := seeded.NewCluster(t, 1)
		node := c.AddAgent(func(cfg *agent.Config) { cfg.Mirror = []string{second} })
		a := c.Agent(node)
		writeBoth := func(kind tiers.OpKind) {
			for _, path := range []string{first, second} {
				op := tiers.Op{Kind: kind, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion}
				_, err := tiers.Do(t.Context(), c.Node(0).Tier(), tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		writeBoth(tiers.OpCreate)
		s, err := a.NewSession(t.Context(), 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		w := &hookedLog{id: s.ID()}
		watch := func(path string) *tiers.Pending {
			spec := &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}
			return a.Tier().Follow(context.Background(),
				tiers.Query{Path: path, Session: w.id, Watch: spec}, nil)
		}
		cached := make(chan *tiers.Pending, 1)
		w.first = func() { cached <- watch(second) }
		watch(first)
		<-time.After(2 * time.Second)
		c.Isolate(node)
		writeBoth(tiers.OpSetData)
		<-time.After(outage)
		c.Heal()
		r, err := (<-cached).Wait(t.Context())
		if err != nil || r.View.Stat.Version != 1 {
			t.Fatalf("read = %+v, %v; want version 1", r.View, err)
		}
		<-time.After(time.Second)
		if events := w.take(); len(events) != 1 {
			t.Errorf("events = %+v, want only the one for %s", events, first)
		}
	})
}
