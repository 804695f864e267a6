package agent

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func newSessionWatchers(t *testing.T, a *Agent, n int) (all []*sessionWatcher) {
	t.Helper()
	for range n {
		s, err := a.NewSession(t.Context(), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, &sessionWatcher{id: s.ID()})
	}
	return all
}

// watchData sends a getData with a watch, as the ZooKeeper server does.
func (w *sessionWatcher) watchData(a *Agent, path string) *tiers.Pending {
	return a.Tier().Follow(context.Background(), tiers.Query{
		Path: path, Want: tiers.WantData, Session: w.id,
		Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData},
	}, nil)
}

func (c *cluster) wantMemberWatches(want int) {
	c.t.Helper()
	<-time.After(time.Second)
	got := 0
	c.EachDataWatch(func(tiers.Watcher, string) { got++ })
	if got != want {
		c.t.Fatalf("the member has %d watches, want %d", got, want)
	}
}

func TestClientsShareOneShotWatch(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		clients := newSessionWatchers(t, a, 50)
		c.net.SetDelay(time.Millisecond, 3*time.Millisecond)
		for round := range int64(4) {
			c.reads.Store(0)
			var reads []*tiers.Pending
			for _, w := range clients {
				reads = append(reads, w.watchData(a, "/config/a"))
			}
			for i, p := range reads {
				r, err := p.Wait(t.Context())
				n := clients[i].events.Load()
				if err != nil || string(r.View.Data) != fmt.Sprint(round) || n != round {
					t.Fatalf("round %d: read %q after %d events: %v", round, r.View.Data, n, err)
				}
			}
			if n := c.reads.Load(); n > 3 {
				t.Errorf("round %d: %d reads went to the member, want at most 3", round, n)
			}
			// The shared watch outlives the client that armed it, and the member.
			a.Tier().Unwatch(clients[0], "", tiers.ScopeAny)
			if clients = clients[1:]; round == 2 {
				c.kill(0)
				c.start(0)
				<-time.After(3 * time.Second)
			}
			c.wantMemberWatches(1)
			c.do(set("/config/a", fmt.Sprint(round+1)))
			for i := 0; i < 1000 && clients[0].events.Load() == round; i++ {
				<-time.After(100 * time.Microsecond)
			}
			<-time.After(time.Microsecond)
		}
	})
}

func TestClientsSharePersistentWatch(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		clients := newSessionWatchers(t, a, 5)
		for _, w := range clients {
			addWatch(t, a, "/config", tiers.ScopeRecursive, w)
		}
		for i, w := range clients {
			c.do(set("/config/a", "new"))
			c.wantMemberWatches(1)
			if n := w.events.Load(); n != int64(i+1) {
				t.Errorf("got %d events, want %d", n, i+1)
			}
			a.Tier().Unwatch(w, "", tiers.ScopeAny)
		}
		c.wantMemberWatches(0)
	})
}

// A session reads and watches a znode while another client's identical watch is being set, and then
// writes it. The read must return the value from before the write.
func TestWriteDoesNotOvertakeReadThatWaitsForSharedWatch(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		clients := newSessionWatchers(t, a, 2)
		c.net.SetDelay(time.Millisecond, time.Millisecond)
		clients[0].watchData(a, "/config/a")
		w := clients[1]
		read := w.watchData(a, "/config/a")
		txn := tiers.Txn{Session: w.id, Ops: []tiers.Op{set("/config/a", "1")}}
		if _, err := tiers.Do(t.Context(), a.Tier(), txn); err != nil || w.events.Load() != 1 {
			t.Fatalf("write after %d events = %v, want nil after 1", w.events.Load(), err)
		}
		if r, err := read.Wait(t.Context()); err != nil || string(r.View.Data) != "0" {
			t.Errorf("read %q, %v; want the value before the write", r.View.Data, err)
		}
	})
}
