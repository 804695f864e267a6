package data_test

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// index is an application that applies the groups of a recursive watch. It checks the properties
// that every watch has.
type index struct {
	t    *testing.T
	stop func()

	mu     sync.Mutex
	values map[string]string // as of the last mark
	events []data.Event
	marks  []data.Event
	fresh  time.Time
	err    error
}

// indexOptions adjusts an index. Both functions run on the consumer's goroutine, and may be nil.
type indexOptions struct {
	onEvent func(data.Event)
	onMark  func(e data.Event, values map[string]string)
}

// startIndex watches path until the test ends, and waits for the Complete event.
func startIndex(t *testing.T, tree data.Tree, path string, o indexOptions) *index {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var consumer sync.WaitGroup
	x := &index{t: t, stop: func() { cancel(); consumer.Wait() }}
	t.Cleanup(x.stop)
	onFresh := data.OnFresh(func(asOf time.Time) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if !asOf.After(x.fresh) || asOf.After(time.Now()) {
			t.Errorf("OnFresh reported %v at %v, after %v", asOf, time.Now(), x.fresh)
		}
		x.fresh = asOf
	})
	consumer.Go(func() {
		values := make(map[string]string)
		for e, err := range data.Watch(ctx, tree, path, data.Recursive(), onFresh) {
			if err == nil {
				x.apply(e, path, values)
			}
			if err == nil && o.onEvent != nil {
				o.onEvent(e)
			}
			if e.Last && o.onMark != nil {
				o.onMark(e, values)
			}
			x.mu.Lock()
			x.events, x.err = append(x.events, e), err
			if e.Last {
				x.values, x.marks = maps.Clone(values), append(x.marks, e)
			}
			x.mu.Unlock()
		}
	})
	x.await("the Complete event", func() bool { return len(x.marks) > 0 })
	return x
}

func (x *index) apply(e data.Event, top string, values map[string]string) {
	if e.Zxid != 0 && !e.Consistent || e.Consistent && !e.Last {
		x.t.Errorf("event %+v has only part of a mark", e)
	}
	_, known := values[e.Path]
	switch e.Kind {
	case data.Present:
		if _, ok := values[tiers.ParentPath(e.Path)]; !ok && e.Path != top {
			x.t.Errorf("%s was reported before its parent", e.Path)
		}
		values[e.Path] = string(e.Value)
	case data.Deleted:
		if !known {
			x.t.Errorf("%s was reported as deleted, but not as present", e.Path)
		}
		delete(values, e.Path)
	case data.Complete:
		if !e.Last || len(x.marks) > 0 {
			x.t.Errorf("Complete event = %+v after %d marks, want the first mark", e, len(x.marks))
		}
	}
}

// await waits for a condition, which runs with x.mu held.
func (x *index) await(what string, cond func() bool) {
	x.t.Helper()
	polltest.Until(x.t, what, 5*time.Millisecond, 90*time.Second, func() bool {
		x.mu.Lock()
		defer x.mu.Unlock()
		met := cond()
		if !met && x.err != nil {
			x.t.Fatalf("the watch failed before %s: %v", what, x.err)
		}
		return met
	})
}

// awaitValue waits until a group has given path the value, and returns the latest mark.
func (x *index) awaitValue(path, value string) (mark data.Event) {
	x.t.Helper()
	x.await(path+"="+value, func() bool {
		got, ok := x.values[path]
		mark = x.marks[len(x.marks)-1]
		return ok && got == value
	})
	return mark
}

// awaitSource writes path until the marks have the given value of Event.Consistent.
func (x *index) awaitSource(writer data.Tree, path string, consistent bool) {
	x.t.Helper()
	const attempts = 90
	for i := range attempts {
		value := time.Now().String() + strconv.Itoa(i)
		putString(x.t, writer, path, value)
		if mark := x.awaitValue(path, value); mark.Consistent == consistent {
			return
		}
		<-time.After(time.Second)
	}
	x.t.Fatalf("after %d writes to %s, no mark has Consistent = %t", attempts, path, consistent)
}

// takeEvents returns the kinds and paths of the events since the last call.
func (x *index) takeEvents() (events []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range x.events {
		events = append(events, e.Kind.String()+" "+e.Path)
	}
	x.events = nil
	return events
}

func (x *index) staleness() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	return time.Since(x.fresh)
}

func putString(t *testing.T, tree data.Tree, path, value string) tiers.Stat {
	t.Helper()
	stat, err := data.Put(t.Context(), tree, path, []byte(value))
	if err != nil {
		t.Fatal(err)
	}
	return stat
}

// setReadable changes whether anyone may read the znode at path.
func setReadable(t *testing.T, tree data.Tree, path string, readable bool) {
	t.Helper()
	perms := tiers.PermAll
	if !readable {
		perms &^= tiers.PermRead
	}
	_, err := tiers.Do(t.Context(), tree.Tier(), tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpSetACL, Path: path, Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: perms, Who: tiers.Anyone}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
}
