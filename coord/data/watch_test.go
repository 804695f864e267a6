package data_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestWatchReportsZnodeAndChildren(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		r := tr.read("/a")
		defer r.close()
		r.wantEvents("complete /a")
		tr.put("/a/x/below", "1") // also creates the parents
		r.wantEvents("/a=", "/a/x=")
		tr.put("/a/x", "2")
		tr.put("/a", "3")
		r.wantEvents("/a=3", "/a/x=2")
		tr.put("/a/x/below", "4")
		tr.put("/aa", "5")
		r.wantEvents()

		late := tr.read("/a", data.Recursive())
		defer late.close()
		late.wantEvents("/a=3", "/a/x=2", "/a/x/below=4", "complete /a")
		tr.remove("/a", data.Recursive())
		late.wantEvents("deleted /a/x/below", "deleted /a/x", "deleted /a")
		r.wantEvents("deleted /a/x", "deleted /a")
		tr.put("/a", "6")
		r.wantEvents("/a=6")
		late.wantEvents("/a=6")
	})
}

func TestRecursiveWatchOfRootReportsDescendants(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		r := tr.read("/", data.Recursive())
		defer r.close()
		r.take()
		tr.put("/a/b", "1")
		r.wantEvents("/a=", "/a/b=1")
		r.wantState(tr.subtree("/"))
	})
}

func TestSlowWatchConsumerReachesLatestState(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		random := rand.New(rand.NewPCG(1, 2))
		r := tr.read("/a", data.Recursive())
		defer r.close()
		for range 30 {
			for range random.IntN(200) {
				path := "/a"
				for range random.IntN(4) {
					path += fmt.Sprintf("/%d", random.IntN(4))
				}
				if random.IntN(3) > 0 {
					tr.put(path, fmt.Sprint(random.Int()))
				} else if err := data.Delete(t.Context(), tr, path, data.Recursive()); err != nil {
					wantOpError(t, err, tiers.ErrNoNode, path)
				}
			}
			synctest.Wait()
			if random.IntN(2) > 0 {
				select {
				case <-r.events:
				default:
				}
				continue // leave the remaining events unread
			}
			r.take()
			r.wantState(tr.subtree("/a"))
		}
	})
}

// Znodes that are created and deleted while the consumer is blocked produce no events, and the
// consumer still reaches the latest state.
func TestWatchCoalescesBurstOfChanges(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/a/stays", "1")
		r := tr.read("/a")
		defer r.close()
		synctest.Wait() // the watch has read /a and is blocked on its first event
		for i := range 5000 {
			path := fmt.Sprintf("/a/%d", i)
			tr.put(path, "")
			if i%100 > 0 {
				tr.remove(path)
			}
		}
		tr.remove("/a/stays")
		if events := r.take(); len(events) > 110 {
			t.Errorf("%d events, want at most 110", len(events))
		}
		r.wantState(tr.subtree("/a"))
	})
}

func TestWatchRetriesUntilTierIsAvailable(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/a/b", "1")
		for _, cause := range []error{tiers.ErrUnavailable, tiers.ErrStale} {
			tr.SetUnavailable(cause)
			r := tr.read("/a")
			<-time.After(time.Hour)
			r.wantEvents()
			tr.SetUnavailable(nil)
			<-time.After(time.Second)
			r.wantEvents("/a=", "/a/b=1", "complete /a")
			r.close()
		}
		tr.Close()
		for _, err := range data.Watch(t.Context(), tr, "/a") {
			wantOpError(t, err, tiers.ErrClosed, "/a")
		}
	})
}

// failoverTier simulates a connection that fails over between members, and then notifies its
// watcher.
type failoverTier struct {
	tiers.Tier
	watcher tiers.Watcher
}

func (m *failoverTier) AddWatch(path string, s tiers.Scope, w tiers.Watcher) error {
	m.watcher = w
	return m.Tier.AddWatch(path, s, w)
}

func (m *failoverTier) moveTo(t *testing.T, to tiers.Tier) {
	m.Tier.Unwatch(m.watcher, "", tiers.ScopeAny)
	if err := to.AddWatch("/a", tiers.ScopeRecursive, m.watcher); err != nil {
		t.Fatal(err)
	}
	m.Tier = to
	m.watcher.Notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a"})
}

// After a failover, the watch reports the changes that it missed, but never a state older than one
// that it has already reported.
func TestWatchNeverRegressesAfterFailover(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		var members [2]*tree
		for i := range members {
			m := memtier.New(memtier.Options{})
			defer m.Close()
			members[i] = &tree{memory: m, exposed: m, t: t}
		}
		both := func(f func(tr *tree)) {
			for _, m := range members {
				f(m)
			}
		}
		both(func(tr *tree) { tr.put("/a/b", "old") })
		first, second := members[0], members[1]
		connection := &failoverTier{Tier: first.memory}
		r := (&tree{exposed: connection, t: t}).read("/a")
		defer r.close()
		r.wantEvents("/a=", "/a/b=old", "complete /a")
		changes := []func(tr *tree){
			func(tr *tree) { tr.put("/a/b", "new") },
			func(tr *tree) { tr.put("/a/c", "new") },
			func(tr *tree) { tr.remove("/a/b") },
		}
		for _, change := range changes[:2] {
			change(first)
		}
		r.wantEvents("/a/b=new", "/a/c=new")

		connection.moveTo(t, second.memory) // this member lags
		r.wantEvents()
		for _, change := range changes {
			change(second)
		}
		r.wantEvents("deleted /a/b")

		changes[2](first)
		first.put("/a/d", "missed")
		connection.moveTo(t, first.memory)
		r.wantEvents("/a/d=missed")
	})
}
