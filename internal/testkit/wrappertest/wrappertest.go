// Package wrappertest checks that a wrapper around a [tiers.Tier] forwards the optional
// capabilities of the wrapped tier. TestEveryTierWrapperIsChecked, in internal/lint, fails for a
// wrapper whose package has no such check.
package wrappertest

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// Wrapper describes a type that wraps a tiers.Tier. If the type deliberately omits an optional
// interface, HidesFeed or HidesUncopied gives the reason, and [Check] verifies the omission.
type Wrapper struct {
	// Type is the name of the type that Wrap returns. It must be a string literal.
	Type string
	Wrap func(tiers.Tier) tiers.Tier

	HidesFeed     string
	HidesUncopied string
	// Routable is set if a member's route can point directly at the wrapper. Only such wrappers
	// must forward watch counts and lists, because members query each route's tier for them.
	Routable bool
}

const probePath = "/probe"

// Check runs the conformance checks for each wrapper as a subtest.
func Check(t *testing.T, wrappers ...Wrapper) {
	t.Helper()
	for _, w := range wrappers {
		t.Run(w.Type, func(t *testing.T) {
			wrapped := w.Wrap(newProbe())
			if got := reflect.Indirect(reflect.ValueOf(wrapped)).Type().Name(); got != w.Type {
				t.Fatalf("Wrap returned a %s", got)
			}
			if _, ok := wrapped.(tiers.SharedTree); ok {
				t.Error("TreeOf exposes the tier without the wrapper")
			}
			if tiers.ReadsParts(wrapped) {
				t.Error("wrapper accepts queries with parts, although the wrapped tier does not")
			}
			checkScans(t, w)
			if forwards[tiers.Feeder](t, wrapped, w.HidesFeed) {
				checkFeed(t, w)
			}
			if forwards[tiers.CacheBypasser](t, wrapped, w.HidesUncopied) {
				checkUncopied(t, w)
			}
			if w.Routable {
				checkWatches(t, w)
			}
		})
	}
}

// forwards reports whether the wrapper implements the optional interface C. It fails the test if
// the wrapper neither does so nor declares a reason not to.
func forwards[C any](t *testing.T, wrapped tiers.Tier, reasonToHide string) bool {
	t.Helper()
	_, ok := wrapped.(C)
	if ok && reasonToHide != "" {
		t.Errorf("wrapper exposes %v, but %s", reflect.TypeFor[C](), reasonToHide)
	} else if !ok && reasonToHide == "" {
		t.Errorf("wrapper hides %v: forward it, or state the reason", reflect.TypeFor[C]())
	}
	return ok
}

// checkScans verifies that the wrapper forwards scans exactly if it forwards queries with parts.
// Both need a wrapper that does not change what single reads return.
func checkScans(t *testing.T, w Wrapper) {
	if tiers.Scans(w.Wrap(newProbe()), probePath) {
		t.Error("wrapper accepts scans, although the wrapped tier does not")
	}
	wrapped := w.Wrap(batchingProbe{newProbe()})
	if got, want := tiers.Scans(wrapped, probePath), tiers.ReadsParts(wrapped); got != want {
		t.Errorf("Scans = %v, but ReadsParts = %v: forward both or neither", got, want)
	}
}

// checkFeed verifies that the wrapper passes the same caller identities for a change feed as for a
// read.
func checkFeed(t *testing.T, w Wrapper) {
	p := newProbe()
	wrapped := w.Wrap(p)
	sendRequests(t, wrapped)
	q := tiers.FeedQuery{Path: probePath, Caller: callers(), From: tiers.Position("position")}
	if _, err := tiers.FeedOf(wrapped, q); !errors.Is(err, errProbeFeed) {
		t.Fatalf("Feed did not reach the wrapped tier: %v", err)
	}
	q.Caller, p.feed.Caller = withoutTags(p.seen.reader), withoutTags(p.feed.Caller)
	if !reflect.DeepEqual(p.feed, q) {
		t.Errorf("forwarded feed query = %+v, want %+v", p.feed, q)
	}
	if _, err := tiers.FeedOf(w.Wrap(plain{p}), q); !errors.Is(err, tiers.ErrContract) {
		t.Errorf("Feed of a tier without feeds: got %v, want ErrContract", err)
	}
}

// checkUncopied verifies that the tier returned by tiers.CacheBypasser skips the cache, but still
// goes through the wrapper.
func checkUncopied(t *testing.T, w Wrapper) {
	p := newProbe()
	wrapped := w.Wrap(p)
	view := tiers.Uncached(wrapped)
	if reflect.TypeOf(view) != reflect.TypeOf(wrapped) {
		t.Errorf("Uncopied returned a %T, which drops the wrapper", view)
	}
	sendRequests(t, view)
	if p.seen.count != 0 {
		t.Error("the uncached view used the cache")
	}
	sendRequests(t, wrapped)
	if !reflect.DeepEqual(p.uncached.seen, p.seen) {
		t.Errorf("uncached view sent %+v, want %+v", p.uncached.seen, p.seen)
	}

	cacheless := newProbe()
	sendRequests(t, tiers.Uncached(w.Wrap(plain{cacheless})))
	if !reflect.DeepEqual(cacheless.seen, p.seen) {
		t.Errorf("view of a tier without a cache sent %+v, want %+v", cacheless.seen, p.seen)
	}
}

// checkWatches verifies that the wrapper attributes watch counts and lists to the watcher that the
// caller registered.
func checkWatches(t *testing.T, w Wrapper) {
	wrapped, ok := w.Wrap(newProbe()).(interface {
		tiers.Tier
		tiers.WatchCounter
		tiers.WatchLister
		tiers.DataWatchLister
	})
	if !ok {
		t.Fatal("wrapper hides watch counts or lists")
	}
	own := new(watcher)
	if err := wrapped.AddWatch(probePath, tiers.ScopeData, own); err != nil {
		t.Fatal(err)
	}
	if n := wrapped.WatchesOf(own); n != 1 {
		t.Errorf("WatchesOf = %d, want 1", n)
	}
	var listed []tiers.Watcher
	collect := func(w tiers.Watcher, _ string) { listed = append(listed, w) }
	wrapped.EachWatch(collect)
	wrapped.EachDataWatch(collect)
	if !slices.Equal(listed, []tiers.Watcher{own, own}) {
		t.Errorf("listed watchers = %v, want the caller's watcher in both lists", listed)
	}
}

func callers() []tiers.Identity { return []tiers.Identity{{Scheme: "digest", ID: "caller:hash"}} }

// withoutTags removes traffic tags, which grant no permissions.
func withoutTags(ids []tiers.Identity) []tiers.Identity {
	return slices.DeleteFunc(slices.Clone(ids), func(id tiers.Identity) bool {
		return id == tiers.Tag(id.ID)
	})
}

// sendRequests sends one read and one write.
func sendRequests(t *testing.T, tier tiers.Tier) {
	t.Helper()
	if _, err := tier.Read(t.Context(), tiers.Query{Path: probePath, Caller: callers()}); err != nil {
		t.Fatal(err)
	}
	txn := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: probePath}}, Caller: callers()}
	if _, err := tiers.Do(t.Context(), tier, txn); err != nil {
		t.Fatal(err)
	}
}

// requests holds the calls that the fake tier, probe, has received.
type requests struct {
	count          int
	reader, writer []tiers.Identity
	ops            []tiers.Op
}

// probe is a fake tier that implements every optional interface. It records requests and stores no
// znodes.
type probe struct {
	uncached *probe
	seen     requests
	feed     tiers.FeedQuery
	watches  map[tiers.Watcher]string
}

// plain wraps a tier so that it implements none of the optional interfaces.
type plain struct{ tiers.Tier }

// batchingProbe is a probe that also accepts scans and queries with parts.
type batchingProbe struct{ *probe }

func (batchingProbe) ReadsParts() bool       { return true }
func (batchingProbe) Scans(path string) bool { return path == probePath }

type watcher struct{ tiers.Watcher }

var errProbeFeed = errors.New("feed reached the probe")

func newProbe() *probe { return &probe{uncached: new(probe), watches: map[tiers.Watcher]string{}} }

func (p *probe) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	p.seen.count++
	p.seen.reader = q.Caller
	return tiers.View{}, nil
}

func (p *probe) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	p.seen.count++
	p.seen.writer, p.seen.ops = txn.Caller, txn.Ops
	return tiers.Completed(tiers.Receipt{Results: make([]tiers.Result, len(txn.Ops))}, nil)
}

func (p *probe) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return tiers.FollowAnswered(ctx, p, q, after)
}

func (p *probe) AddWatch(path string, _ tiers.Scope, w tiers.Watcher) error {
	p.watches[w] = path
	return nil
}

func (p *probe) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	p.feed = q
	return nil, errProbeFeed
}

func (p *probe) WatchesOf(w tiers.Watcher) int {
	if _, ok := p.watches[w]; ok {
		return 1
	}
	return 0
}

func (p *probe) EachWatch(f func(tiers.Watcher, string)) {
	for w, path := range p.watches {
		f(w, path)
	}
}

func (p *probe) EachDataWatch(f func(tiers.Watcher, string))    { p.EachWatch(f) }
func (p *probe) Uncopied() tiers.Tier                           { return p.uncached }
func (*probe) Touch(tiers.SessionID)                            {}
func (*probe) HasWatch(tiers.Watcher, string, tiers.Scope) bool { return false }
func (*probe) Unwatch(tiers.Watcher, string, tiers.Scope) bool  { return false }
func (*probe) Contract(string) tiers.Contract                   { return tiers.Contract{} }
