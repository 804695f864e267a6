package confighttp_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/tiers"
)

// listingCounter counts the subtree reads of a tier. If rewrite is set, it changes each event.
type listingCounter struct {
	tiers.Tier
	listings atomic.Int64
	rewrite  func(*tiers.Event)
}

func (c *listingCounter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantSubtree {
		c.listings.Add(1)
	}
	return c.Tier.Read(ctx, q)
}

type rewritingWatcher struct {
	tiers.Watcher
	tier *listingCounter
}

func (w rewritingWatcher) Notify(ev tiers.Event) {
	if w.tier.rewrite != nil {
		w.tier.rewrite(&ev)
	}
	w.Watcher.Notify(ev)
}

func (c *listingCounter) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return c.Tier.AddWatch(path, scope, rewritingWatcher{w, c})
}

func (c *listingCounter) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return c.Tier.Unwatch(rewritingWatcher{w, c}, path, scope)
}

func newListingFixture(t *testing.T) (*fixture, *listingCounter) {
	f := newFixture(t)
	counter := &listingCounter{Tier: f.tree}
	f.handler = confighttp.New(confighttp.Config{Node: node{counter}})
	f.change("put")
	f.write("+/a=1 +/b=2 +/empty +/dir +/dir/c=3 !/secret=4")
	return f, counter
}

// pollDuring runs a long poll of the current listing, and calls write one second later. It returns
// the poll's duration, and whether the index has changed.
func (f *fixture) pollDuring(query string, wait time.Duration, write func()) (time.Duration, bool) {
	before, _ := parseListing(f.t, f.send(http.MethodGet, "values?"+query, ""))
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		time.Sleep(time.Second)
		write()
	})
	began := time.Now()
	target := fmt.Sprintf("values?%s&index=%d&wait=%v", query, before, wait)
	after, _ := parseListing(f.t, f.send(http.MethodGet, target, ""))
	return time.Since(began), after != before
}

func TestDataPollEndsOnlyIfPathDataOrCreationChanges(t *testing.T) {
	const wait = 20 * time.Second
	eventKinds := map[string]func(*tiers.Event){
		"with data":    nil,
		"without data": func(ev *tiers.Event) { ev.Data = nil },
	}
	for steps, changes := range map[string]bool{
		"=/a=1": false, "=/a=1 =/b=2 =/dir/c=3": false, "=/empty": false, "=/secret=5": false,
		"=/a=2": true, "=/a": true, "=/a=2 =/b=1": true, "=/empty=1": true, "=/dir=1": true, "==new": true,
		"+/new": true, "-/a": true, "-/a +/a=1": true, "=/a=1 =/b=3": true,
	} {
		for kind, rewrite := range eventKinds {
			t.Run(steps+" "+kind, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					f, counter := newListingFixture(t)
					counter.rewrite = rewrite
					var rereads int64
					took, changed := f.pollDuring("changes=data", wait, func() {
						counter.listings.Store(0)
						f.write(steps)
						time.Sleep(time.Second)
						rereads = counter.listings.Load()
					})

					want := wait
					if changes {
						want = time.Second
					}
					if took != want || changed != changes {
						t.Errorf("the poll took %v and changed = %v, want %v and %v", took, changed, want, changes)
					}
					if !changes && rereads != 0 {
						t.Errorf("the write caused %d reads of the listing, want 0", rereads)
					}
					if _, _, watches := f.tree.WatchStats(); watches != 0 {
						t.Errorf("%d watches leaked", watches)
					}
				})
			})
		}
	}
}

func TestPollsWithAndWithoutChangesDoNotShareResponses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _ := newListingFixture(t)
		var plain sync.WaitGroup
		defer plain.Wait()
		plain.Go(func() {
			if took, changed := f.pollDuring("", time.Minute, func() {}); took != time.Second || !changed {
				t.Errorf("the plain poll took %v and changed = %v, want 1s and true", took, changed)
			}
		})
		if _, changed := f.pollDuring("changes=data", 5*time.Second, func() { f.write("=/a=1") }); changed {
			t.Error("a renewal has changed the index for changes=data")
		}
	})
}

func TestDataPollFindsChangeAmongManyUndecidedWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _ := newListingFixture(t)
		var steps string
		for i := range 500 {
			steps += fmt.Sprintf("!/hidden%d ", i)
		}
		f.write(steps)
		took, changed := f.pollDuring("changes=data", time.Minute, func() {
			f.write(strings.ReplaceAll(steps, "!", "=") + "=/a=2")
		})
		if took != time.Second || !changed {
			t.Errorf("the poll took %v and changed = %v, want 1s and true", took, changed)
		}
	})
}

// An agent reports the changes that it has missed during a failover with one event of the prefix.
func TestDataPollRereadsAfterEventOfPrefix(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, counter := newListingFixture(t)
		counter.rewrite = func(ev *tiers.Event) { ev.Path, ev.Data = valuePath, []byte("data") }
		took, changed := f.pollDuring("changes=data", time.Minute, func() { f.write("=/a=2") })
		if took != time.Second || !changed {
			t.Errorf("the poll took %v and changed = %v, want 1s and true", took, changed)
		}
	})
}

func TestDataPollReportsACLChangeDespiteRenewals(t *testing.T) {
	private := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "ann:hash"}}}
	for path, acl := range map[string][]tiers.ACL{"/b": private, "/dir": private, "/secret": tiers.OpenACL} {
		t.Run(path, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f, _ := newListingFixture(t)
				took, changed := f.pollDuring("changes=data", 2*time.Minute, func() {
					_, err := tiers.Do(t.Context(), f.tree, tiers.Txn{
						Caller: []tiers.Identity{{Scheme: "super"}},
						Ops:    []tiers.Op{{Kind: tiers.OpSetACL, Path: valuePath + path, ACL: acl, Version: tiers.AnyVersion}},
					})
					if err != nil {
						t.Error(err)
					}
					for range 60 {
						f.write("=/a=1 =/empty")
						time.Sleep(time.Second)
					}
				})
				if took > 30*time.Second || !changed {
					t.Errorf("the poll took %v and changed = %v, want at most 30s and true", took, changed)
				}
			})
		})
	}
}

func TestDataPollEndsAtWriteOfValueThatHasBecomeUnreadable(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _ := newListingFixture(t)
		took, changed := f.pollDuring("changes=data", 20*time.Second, func() {
			writeOnly := []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Anyone}}
			_, err := tiers.Do(t.Context(), f.tree, tiers.Txn{Ops: []tiers.Op{
				{Kind: tiers.OpSetACL, Path: valuePath + "/b", ACL: writeOnly, Version: tiers.AnyVersion},
			}})
			if err != nil {
				t.Error(err)
			}
			f.write("=/b=rotated")
		})
		if took != time.Second || !changed {
			t.Errorf("the poll took %v and changed = %v, want 1s and true", took, changed)
		}
	})
}

func TestDataIndexOfLargeValueDependsOnItsData(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x, value := largetest.New(t), largetest.Random(2<<20)
		f := &fixture{t: t, handler: confighttp.New(confighttp.Config{Node: x})}
		indexAfterPut := func() uint64 {
			x.Put(value)
			index, _ := parseListing(t, f.send(http.MethodGet, "values?changes=data&path="+largetest.Path, ""))
			return index
		}
		first := indexAfterPut()
		if got := indexAfterPut(); got != first {
			t.Errorf("index after a write of the same data = %d, want %d", got, first)
		}
		value[len(value)-1]++
		if indexAfterPut() == first {
			t.Error("the index is the same after a change of the last byte")
		}
	})
}

func TestListingRefusesUnknownKindOfChanges(t *testing.T) {
	f := newFixture(t)
	f.change("put")
	w := f.send(http.MethodGet, "values?changes=all", "")
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "changes=data") {
		t.Errorf("GET = %d %s, want 400 and the valid value", w.Code, w.Body)
	}
}

func TestDataPollAtMembersAndAgentsIgnoresRenewals(t *testing.T) {
	for name, dir := range map[string]string{"strong": "/hosts", "readonly": "/config/hosts"} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
				put := func(name, value string) {
					if _, err := data.Put(t.Context(), c.Node(0), dir+"/"+name, []byte(value), data.TTL(time.Hour)); err != nil {
						t.Error(err)
					}
				}
				renew := func() {
					put("a", "up")
					put("empty", "")
				}
				get := func(h *confighttp.Handler, query string) *httptest.ResponseRecorder {
					return (&fixture{t: t, handler: h}).send(http.MethodGet, "values?changes=data&path="+dir+query, "")
				}
				renew()
				index, _ := parseListing(t, get(confighttp.New(confighttp.Config{Node: c.Node(0)}), ""))

				var polls sync.WaitGroup
				defer polls.Wait()
				var counters []*listingCounter
				for _, server := range []tiers.Provider{c.Node(1), c.Node(2), c.Agent(c.AddAgent())} {
					counter := &listingCounter{Tier: server.Tier()}
					counters = append(counters, counter)
					h := confighttp.New(confighttp.Config{Node: node{counter}})
					polls.Go(func() {
						began := time.Now()
						_, values := parseListing(t, get(h, fmt.Sprintf("&index=%d&wait=1m", index)))
						if got := values[dir+"/empty"]; got != "busy" || time.Since(began) > 20*time.Second {
							t.Errorf("the poll returned %q after %v, want the change after 12s", values, time.Since(began))
						}
					})
				}

				time.Sleep(2 * time.Second)
				for _, counter := range counters {
					counter.listings.Store(0)
				}
				for range 10 {
					renew()
					time.Sleep(time.Second)
				}
				for i, counter := range counters {
					if n := counter.listings.Load(); n != 0 {
						t.Errorf("server %d has read the listing %d times during renewals, want 0", i, n)
					}
				}
				put("empty", "busy")
			})
		})
	}
}
