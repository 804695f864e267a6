package data_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type memory = memtier.Tier

// tree is an in-memory data.Tree.
type tree struct {
	*memory
	exposed tiers.Tier // the result of Tier: memory, or a wrapper around it
	t       *testing.T
}

func (t *tree) Tier() tiers.Tier { return t.exposed }

// onEachTier runs f on fake time, once with a full-featured tier, and once with a tier that lacks
// versions and multi-operation transactions, like the eventual tier. It fails if a goroutine or a
// watch is leaked.
func onEachTier(t *testing.T, f func(t *testing.T, tr *tree)) {
	t.Helper()
	t.Parallel()
	small := tiers.Contract{Tier: "eventual", Ephemeral: true, MinorityWritable: true}
	for _, c := range []tiers.Contract{memtier.Full, small} {
		t.Run(c.Tier, func(t *testing.T) {
			t.Parallel()
			faketime.TestWithin(t, 24*time.Hour, func(t *testing.T) {
				m := memtier.New(memtier.Options{Contract: c, Mounts: []string{"/mount"}})
				defer m.Close()
				f(t, &tree{memory: m, exposed: m, t: t})
				synctest.Wait()
				if _, _, watches := m.WatchStats(); watches != 0 {
					t.Errorf("%d watches leaked", watches)
				}
			})
		})
	}
}

func (t *tree) put(path, value string) {
	t.t.Helper()
	if _, err := data.Put(t.t.Context(), t, path, []byte(value)); err != nil {
		t.t.Fatal(err)
	}
}

func (t *tree) remove(path string, opts ...data.Option) {
	t.t.Helper()
	if err := data.Delete(t.t.Context(), t, path, opts...); err != nil {
		t.t.Fatal(err)
	}
}

// wantOpError checks that err matches want and is an OpError for path.
func wantOpError(t *testing.T, err, want error, path string) {
	t.Helper()
	var op *tiers.OpError
	if !errors.Is(err, want) || !errors.As(err, &op) || op.Path != path {
		t.Errorf("error = %v, want %v for path %s", err, want, path)
	}
}

// reader consumes the events of a Watch at the pace of the test.
type reader struct {
	t      *testing.T
	next   chan struct{}
	events chan string
	stop   context.CancelFunc
	values map[string]string // the tree as reconstructed from the events
}

// read starts a Watch, which blocks on each event until the test receives it.
func (t *tree) read(path string, opts ...data.Option) *reader {
	ctx, stop := context.WithCancel(t.t.Context())
	r := &reader{t: t.t, next: make(chan struct{}), events: make(chan string), stop: stop,
		values: make(map[string]string)}
	go func() {
		defer close(r.events)
		for e, err := range data.Watch(ctx, t, path, opts...) {
			if err != nil {
				t.t.Errorf("watch: %v", err)
			}
			text := e.Kind.String() + " " + e.Path
			switch e.Kind {
			case data.Present:
				text = e.Path + "=" + string(e.Value)
				r.values[e.Path] = string(e.Value)
			case data.Deleted:
				delete(r.values, e.Path)
			case data.Complete:
			}
			select {
			case r.events <- text:
			case <-ctx.Done():
				return
			}
		}
	}()
	return r
}

// feedPause is longer than the pause for which a change feed collects changes.
const feedPause = 5 * time.Millisecond

// take returns all events that arrive without a longer delay than feedPause.
func (r *reader) take() (events []string) {
	defer synctest.Wait() // orders the caller after the watch, for the race detector
	for {
		select {
		case e, open := <-r.events:
			if !open {
				return events
			}
			events = append(events, e)
		case <-time.After(feedPause):
			return events
		}
	}
}

func (r *reader) wantEvents(events ...string) {
	r.t.Helper()
	if got := r.take(); !slices.Equal(got, events) {
		r.t.Errorf("events:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(events, "\n"))
	}
}

// close stops the Watch and waits for it to return.
func (r *reader) close() {
	r.stop()
	for range r.events {
	}
}

// wantState checks the tree that the events so far describe.
func (r *reader) wantState(want map[string]string) {
	r.t.Helper()
	if !maps.Equal(r.values, want) {
		r.t.Errorf("state from the events = %v, want %v", r.values, want)
	}
}

// subtree returns the values at and below path, using one read per znode.
func (t *tree) subtree(path string) map[string]string {
	t.t.Helper()
	value, _, err := data.Get(t.t.Context(), t, path)
	if errors.Is(err, tiers.ErrNoNode) {
		return map[string]string{}
	}
	all := map[string]string{path: string(value)}
	names, err2 := data.Children(t.t.Context(), t, path)
	if err := errors.Join(err, err2); err != nil {
		t.t.Fatal(err)
	}
	for _, name := range names {
		maps.Copy(all, t.subtree(strings.TrimSuffix(path, "/")+"/"+name))
	}
	return all
}
