package confighttp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// readCounter counts the reads of a tier, and can delay or deny them.
type readCounter struct {
	tiers.Tier
	reads  atomic.Int64
	denies atomic.Bool
	delay  atomic.Int64 // a time.Duration
	active atomic.Int64 // the reads in their delay
}

func (c *readCounter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.reads.Add(1)
	if delay := time.Duration(c.delay.Load()); delay > 0 {
		c.active.Add(1)
		defer c.active.Add(-1)
		if err := retry.Sleep(ctx, delay); err != nil {
			return tiers.View{}, err
		}
	}
	if c.denies.Load() {
		return tiers.View{}, tiers.ErrNoAuth
	}
	return c.Tier.Read(ctx, q)
}

// newCountingFixture returns a fixture with a value, and the target of a long poll for it.
func newCountingFixture(t *testing.T, route string) (_ *fixture, _ *readCounter, poll string) {
	f := newFixture(t)
	counter := &readCounter{Tier: f.tree}
	f.handler = confighttp.New(confighttp.Config{Node: node{counter}})
	f.change("put")
	var read confighttp.Value
	json.Unmarshal(f.send(http.MethodGet, route+"?", "").Body.Bytes(), &read)
	counter.reads.Store(0)
	return f, counter, fmt.Sprintf("%s?wait=10s&index=%d&path=%s", route, read.Index, valuePath)
}

// stalledWriter is a client that reads nothing until resume is closed.
type stalledWriter struct {
	http.ResponseWriter
	t      *testing.T
	resume chan struct{}
}

func (w stalledWriter) Write(b []byte) (int, error) {
	if len(b) > 1<<20 {
		w.t.Errorf("write of %d bytes, want a large response to be streamed", len(b))
	}
	<-w.resume
	return w.ResponseWriter.Write(b)
}

func TestEqualPollsShareWatchAndReads(t *testing.T) {
	const maxReads = 6
	for _, route := range []string{"value", "values"} {
		for name, c := range map[string]struct {
			value   string // empty if the polls expire
			pollers int
		}{
			"expiry": {"", 50},
			"change": {"new", 50},
			"large":  {strings.Repeat("\x00", 700_000), 2}, // JSON needs six bytes for each
		} {
			t.Run(route+"/"+name, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					f, counter, poll := newCountingFixture(t, route)
					responses := make([]*httptest.ResponseRecorder, c.pollers)
					stalled := stalledWriter{httptest.NewRecorder(), t, make(chan struct{})}
					defer close(stalled.resume)
					go f.handler.ServeHTTP(stalled, httptest.NewRequest(http.MethodGet, "/v1/config/"+poll, nil))
					var polls sync.WaitGroup
					for i := range responses {
						<-time.After(time.Millisecond)
						polls.Go(func() { responses[i] = f.send(http.MethodGet, poll, "") })
					}
					synctest.Wait()
					if _, _, watches := f.tree.WatchStats(); watches != 1 {
						t.Errorf("watches = %d, want 1", watches)
					}

					counter.reads.Store(0)
					counter.delay.Store(int64(100 * time.Millisecond))
					if c.value != "" {
						tiers.Do(t.Context(), f.tree, tiers.Txn{Ops: []tiers.Op{
							{Kind: tiers.OpSetData, Path: valuePath, Data: []byte(c.value), Version: tiers.AnyVersion},
						}})
					}
					polls.Wait()
					if reads := counter.reads.Load(); reads > maxReads {
						t.Errorf("reads = %d, want at most %d", reads, maxReads)
					}
					want := f.send(http.MethodGet, route+"?", "")
					for _, w := range responses {
						if w.Code != want.Code || w.Body.String() != want.Body.String() ||
							fmt.Sprint(w.Header()) != fmt.Sprint(want.Header()) {
							t.Fatalf("poll = %d %v %.200s, want %v %.200s", w.Code, w.Header(), w.Body, want.Header(), want.Body)
						}
					}
				})
			})
		}
	}
}

func TestPollThatJoinsOthersIsCheckedAgainstACL(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, counter, poll := newCountingFixture(t, "value")
		go f.send(http.MethodGet, poll, "")
		synctest.Wait()
		counter.denies.Store(true)
		began := time.Now()
		w := f.send(http.MethodGet, poll, "")
		if took := time.Since(began); w.Code != http.StatusForbidden || took > time.Second {
			t.Errorf("poll = %d after %v, want 403 within a second", w.Code, took)
		}
	})
}

func TestFailedCheckOfNewPollDoesNotAffectWaitingOnes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, counter, poll := newCountingFixture(t, "value")
		var polls sync.WaitGroup
		defer polls.Wait()
		polls.Go(func() {
			if w := f.send(http.MethodGet, poll, ""); w.Code != http.StatusOK {
				t.Errorf("earlier poll = %d %s, want 200", w.Code, w.Body)
			}
		})
		synctest.Wait()
		counter.delay.Store(int64(time.Hour))
		if w := f.send(http.MethodGet, poll, ""); w.Code != http.StatusServiceUnavailable {
			t.Errorf("poll during the outage = %d %s, want 503", w.Code, w.Body)
		}
		counter.delay.Store(0)
	})
}

func TestPollIgnoresErrorOfReadThatBeganBeforeIt(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, counter, poll := newCountingFixture(t, "value")
		poll = strings.Replace(poll, "wait=10s", "wait=40s", 1)
		go f.send(http.MethodGet, poll, "")
		synctest.Wait()
		counter.delay.Store(int64(time.Hour))
		<-time.After(31 * time.Second) // the periodic check is in flight, and will time out
		counter.delay.Store(0)
		began := time.Now()
		w := f.send(http.MethodGet, poll, "")
		if took := time.Since(began); w.Code != http.StatusOK || took != 40*time.Second {
			t.Errorf("poll = %d %s after %v, want 200 after 40s", w.Code, w.Body, took)
		}
	})
}

func TestDifferentPollsTakeTurnsButStalledReadsBlockNone(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const pollers, turns = 300, 256
		f, counter, _ := newCountingFixture(t, "value")
		counter.delay.Store(int64(time.Hour))
		var polls sync.WaitGroup
		defer polls.Wait()
		for i := range pollers {
			polls.Go(func() { f.send(http.MethodGet, fmt.Sprint("value?index=", i), "") })
		}
		for _, want := range []int64{turns, pollers} {
			synctest.Wait()
			if got := counter.active.Load(); got != want {
				t.Errorf("reads in flight = %d, want %d", got, want)
			}
			<-time.After(time.Second)
		}
	})
}

func TestFinishedReadsReturnTheirTurns(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _, _ := newCountingFixture(t, "value")
		began := time.Now()
		for range 300 { // more than there are turns
			f.send(http.MethodGet, "value?index=0", "")
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("polls with an outdated index took %v, want no delay", took)
		}
	})
}

// watchHook calls before ahead of each AddWatch, which fails with its error.
type watchHook struct {
	tiers.Tier
	before func() error
}

func (h watchHook) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if err := h.before(); err != nil {
		return err
	}
	return h.Tier.AddWatch(path, scope, w)
}

func TestPollReportsChangeJustBeforeItsWatchImmediately(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _, poll := newCountingFixture(t, "value")
		f.handler = confighttp.New(confighttp.Config{Node: node{watchHook{f.tree, func() error {
			f.change("put")
			return nil
		}}}})
		began := time.Now()
		w := f.send(http.MethodGet, poll, "")
		if took := time.Since(began); took != 0 || !strings.Contains(w.Body.String(), `"version":1`) {
			t.Errorf("poll = %s after %v, want version 1 immediately", w.Body, took)
		}
	})
}

// The unchanged value would make the client poll in a busy loop.
func TestPollFailsIfItsWatchIsRefused(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _, poll := newCountingFixture(t, "value")
		refuse := func() error { return tiers.ErrUnavailable }
		f.handler = confighttp.New(confighttp.Config{Node: node{watchHook{f.tree, refuse}}})
		if w := f.send(http.MethodGet, poll, ""); w.Code != http.StatusServiceUnavailable {
			t.Errorf("poll = %d %s, want 503", w.Code, w.Body)
		}
	})
}

func TestEqualPollsShareErrorResponse(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, _, poll := newCountingFixture(t, "values")
		var polls sync.WaitGroup
		for range 2 {
			polls.Go(func() {
				if w := f.send(http.MethodGet, poll, ""); w.Code != http.StatusNotFound {
					t.Errorf("poll of a deleted prefix = %d %s, want 404", w.Code, w.Body)
				}
			})
		}
		synctest.Wait()
		f.change("delete")
		polls.Wait()
	})
}
