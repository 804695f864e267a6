package watch

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// recorder is a Watcher that records its events.
type recorder struct{ events []string }

func (e *recorder) Notify(ev tiers.Event) {
	e.events = append(e.events, fmt.Sprint(ev.Type, " ", ev.Path))
}

func (e *recorder) take() []string {
	h := e.events
	e.events = nil
	return h
}

var scopeNames = map[tiers.Scope]string{
	tiers.ScopeData: "data", tiers.ScopeChildren: "children", tiers.ScopePersistent: "persistent", tiers.ScopeRecursive: "recursive",
}

// Each event type must fire and consume the same kinds of watches as in ZooKeeper.
func TestEventsTriggerMatchingScopes(t *testing.T) {
	const d, c, p, r = tiers.ScopeData, tiers.ScopeChildren, tiers.ScopePersistent, tiers.ScopeRecursive
	for _, row := range []struct {
		event     tiers.EventType
		path      string // of the event; the watches are on /a
		fired     []tiers.Scope
		remaining []tiers.Scope // the watches that remain set
	}{
		{tiers.NodeCreated, "/a", []tiers.Scope{d, p, r}, []tiers.Scope{c, p, r}},
		{tiers.NodeDataChanged, "/a", []tiers.Scope{d, p, r}, []tiers.Scope{c, p, r}},
		{tiers.NodeDeleted, "/a", []tiers.Scope{d, c, p, r}, []tiers.Scope{p, r}},
		{tiers.NodeChildrenChanged, "/a", []tiers.Scope{c, p}, []tiers.Scope{d, p, r}},
		{tiers.NodeCreated, "/a/b", []tiers.Scope{r}, []tiers.Scope{d, c, p, r}},
		{tiers.NodeDeleted, "/a/b/c", []tiers.Scope{r}, []tiers.Scope{d, c, p, r}},
		{tiers.NodeChildrenChanged, "/a/b", nil, []tiers.Scope{d, c, p, r}},
		{tiers.NodeCreated, "/ab", nil, []tiers.Scope{d, c, p, r}},
		{tiers.NodeDeleted, "/", nil, []tiers.Scope{d, c, p, r}},
	} {
		h := New()
		recorders := map[tiers.Scope]*recorder{d: {}, c: {}, p: {}, r: {}}
		for s, e := range recorders {
			h.Add("/a", s, e)
		}
		h.Fire(tiers.Event{Type: row.event, Path: row.path})
		for s, e := range recorders {
			if events := len(e.events) == 1; events != slices.Contains(row.fired, s) {
				t.Errorf("%v %s: the %s watch received %v, want an event only for scopes %v",
					row.event, row.path, scopeNames[s], e.events, row.fired)
			}
			if h.Has("/a", s, e) != slices.Contains(row.remaining, s) {
				t.Errorf("%v %s: the %s watch is set = %v, want only scopes %v set",
					row.event, row.path, scopeNames[s], h.Has("/a", s, e), row.remaining)
			}
		}
		if _, _, watches := h.Stats(); watches != len(row.remaining) {
			t.Errorf("%v %s: %d watches remain, want %d",
				row.event, row.path, watches, len(row.remaining))
		}
	}
}

func TestOverlappingWatchesDeliverOneEvent(t *testing.T) {
	h, e := New(), &recorder{}
	for range 2 {
		h.Add("/", tiers.ScopeRecursive, e)
		h.Add("/a", tiers.ScopeRecursive, e)
		h.Add("/a/b", tiers.ScopeRecursive, e)
		h.Add("/a/b", tiers.ScopePersistent, e)
		h.Add("/a/b", tiers.ScopeData, e)
		h.Add("/a/b", tiers.ScopeChildren, e)
	}
	if watchers, paths, watches := h.Stats(); watchers != 1 || paths != 3 || watches != 6 ||
		h.Of(e) != 6 {
		t.Errorf("Stats() = %d watchers, %d paths, %d watches; want 1, 3, 6",
			watchers, paths, watches)
	}
	for range 2 { // the second time, the one-shot watches are gone
		h.Fire(tiers.Event{Type: tiers.NodeDeleted, Path: "/a/b"})
		if events := e.take(); !slices.Equal(events, []string{"NodeDeleted /a/b"}) {
			t.Errorf("events = %v, want one deletion of /a/b", events)
		}
		h.Fire(tiers.Event{Type: tiers.NodeChildrenChanged, Path: "/a"})
		if events := e.take(); len(events) != 0 {
			t.Errorf("the recursive watch received %v, want no child event", events)
		}
		h.Fire(tiers.Event{Type: tiers.NodeCreated, Path: "/a/b/c"})
		if events := e.take(); !slices.Equal(events, []string{"NodeCreated /a/b/c"}) {
			t.Errorf("events = %v, want one creation of /a/b/c", events)
		}
	}
	if h.Has("/a/b", tiers.ScopeData, e) || h.Has("/a/b", tiers.ScopeChildren, e) ||
		!h.Has("/a/b", tiers.ScopePersistent, e) {
		t.Error("the one-shot watches should be consumed, and only they")
	}
	if n := h.Of(e); n != 4 {
		t.Errorf("%d watches are left, want 4", n)
	}
}

func TestRemoveDeletesMatchingWatches(t *testing.T) {
	h, e, other := New(), &recorder{}, &recorder{}
	h.Add("/a", tiers.ScopeData, e)
	h.Add("/a", tiers.ScopePersistent, e)
	h.Add("/a", tiers.ScopeData, other)
	h.Add("/b", tiers.ScopeRecursive, e)
	if h.Remove("/a", tiers.ScopeChildren, e) || h.Remove("/c", tiers.ScopeAny, e) {
		t.Error("Remove of a missing watch = true, want false")
	}
	if !h.Remove("/a", tiers.ScopeData, e) || h.Has("/a", tiers.ScopeData, e) ||
		!h.Has("/a", tiers.ScopeAny, e) {
		t.Error("Remove of one scope must succeed and keep the other scope")
	}
	if !h.Remove("", tiers.ScopeAny, e) || h.Remove("", tiers.ScopeAny, e) ||
		h.Has("/b", tiers.ScopeAny, e) {
		t.Error("Remove with an empty path must remove all of the watcher's watches")
	}
	if a := h.Survey(); !slices.Equal(a.Paths, []string{"/a"}) || len(a.Below) != 0 {
		t.Errorf("Survey() = %+v, want only the path /a", a)
	}
	h.Remove("/a", tiers.ScopeAny, other)
	if watchers, paths, watches := h.Stats(); watchers+paths+watches+len(h.owners)+len(h.byPath)+h.roots.Len() != 0 {
		t.Errorf("Stats() = %d watchers, %d paths, %d watches; want an empty hub",
			watchers, paths, watches)
	}
}

func TestAddIgnoresInvalidScopes(t *testing.T) {
	h, e := New(), &recorder{}
	for _, s := range []tiers.Scope{0, tiers.ScopeAny, tiers.ScopeAny + 1, 200} {
		h.Add("/a", s, e)
		if s != tiers.ScopeAny && h.Has("/a", s, e) {
			t.Errorf("Has with invalid scope %d = true, want false", s)
		}
	}
	if watchers, _, _ := h.Stats(); watchers != 0 {
		t.Errorf("hub has %d watchers, want 0", watchers)
	}
}

// After Survey, each call of Surveyed returns the watches added since the previous call, until
// Surveyed(true) stops the recording.
func TestSurveyedReportsWatchesAddedDuringSurvey(t *testing.T) {
	h, e := New(), &recorder{}
	h.Add("/", tiers.ScopeRecursive, e)
	h.Add("/", tiers.ScopeData, e)
	if a := h.Survey(); len(a.Paths) != 0 || !slices.Equal(a.Below, []string{"/"}) {
		t.Errorf("Survey() = %+v, want only the subtree /", a)
	}
	h.Add("/a", tiers.ScopeRecursive, e)
	h.Add("/b", tiers.ScopeChildren, e)
	a := h.Surveyed(false)
	if !slices.Equal(a.Paths, []string{"/b"}) || !slices.Equal(a.Below, []string{"/a"}) {
		t.Errorf("first Surveyed = %+v, want the path /b and the subtree /a", a)
	}
	h.Add("/c", tiers.ScopeData, e)
	if a = h.Surveyed(true); !slices.Equal(a.Paths, []string{"/c"}) {
		t.Errorf("second Surveyed = %+v, want the path /c", a)
	}
	h.Add("/d", tiers.ScopeData, e)
	if a = h.Surveyed(true); !a.Empty() {
		t.Errorf("Surveyed after the survey ended = %+v, want it empty", a)
	}
}

func TestFireDoesNotAllocate(t *testing.T) {
	for path, scope := range map[string]tiers.Scope{"/a/b": tiers.ScopePersistent,
		"/a": tiers.ScopeRecursive, "/": tiers.ScopeRecursive} {
		h, ws := New(), make([]counter, 1000)
		for i := range ws {
			h.Add(path, scope, &ws[i])
		}
		ev := tiers.Event{Type: tiers.NodeDataChanged, Path: "/a/b"}
		if n := testing.AllocsPerRun(100, func() { h.Fire(ev) }); n > 0 {
			t.Errorf("Fire made %v allocations with watches on %s, want 0", n, path)
		}
		if n := ws[0].n.Load(); n != 101 {
			t.Errorf("a watch on %s received %d events, want 101", path, n)
		}
	}
}

type counter struct{ n atomic.Int64 }

func (c *counter) Notify(tiers.Event) { c.n.Add(1) }

// Watches are added and removed while events fire. A one-shot watch must still fire only once.
func TestConcurrentAddRemoveAndFire(t *testing.T) {
	h := New()
	var done, working sync.WaitGroup
	stop := make(chan struct{})
	done.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				h.Fire(tiers.Event{Type: tiers.NodeDataChanged, Path: "/x"})
			}
		}
	})
	for range 4 {
		working.Go(func() {
			for range 500 {
				c := &counter{}
				h.Add("/x", tiers.ScopeData, c)
				h.Add("/", tiers.ScopeRecursive, c)
				h.Remove("/", tiers.ScopeRecursive, c)
				h.Remove("", tiers.ScopeAny, c)
				h.Stats()
			}
			c := &counter{}
			h.Add("/once", tiers.ScopeData, c)
			for range 3 {
				h.Fire(tiers.Event{Type: tiers.NodeCreated, Path: "/once"})
			}
			if c.n.Load() != 1 {
				t.Errorf("a one-shot watch fired %d times, want 1", c.n.Load())
			}
		})
	}
	working.Wait()
	close(stop)
	done.Wait()
	if watchers, paths, watches := h.Stats(); watchers+paths+watches != 0 {
		t.Errorf("Stats() = %d watchers, %d paths, %d watches; want an empty hub",
			watchers, paths, watches)
	}
}
