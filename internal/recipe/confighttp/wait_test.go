package confighttp_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestLongPollEndsOnChangeOrTimeout(t *testing.T) {
	const wait = 100 * time.Second
	for _, c := range []struct {
		name string
		// The changes before the client's read, between that and its poll, and a second later.
		before, between, during string
		took                    time.Duration
		want                    string
	}{
		{"timeout", "put", "", "", wait, `"version":0`},
		{"change", "put", "", "put", time.Second, `"version":1`},
		{"deletion", "put", "", "delete", time.Second, "does not exist"},
		{"still deleted", "put delete", "", "", wait, "does not exist"},
		{"recreation", "put delete", "", "put", time.Second, `"version":2`},
		{"missed recreation", "put", "delete put", "", 0, `"version":2`},
		{"index 0", "", "put", "", 0, `"version":0`},
		{"creation", "", "", "put", time.Second, `"version":0`},
		{"still missing", "", "", "", wait, "does not exist"},
	} {
		t.Run(c.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.change(c.before)
				var read confighttp.Value
				json.Unmarshal(f.send(http.MethodGet, "value?", "").Body.Bytes(), &read)
				f.change(c.between)
				defer synctest.Wait() // the poll can end before the write returns
				defer time.AfterFunc(time.Second, func() { f.change(c.during) }).Stop()

				began := time.Now()
				w := f.send(http.MethodGet, fmt.Sprintf("value?index=%d&wait=%v", read.Index, wait), "")
				if took := time.Since(began); took != c.took || !strings.Contains(w.Body.String(), c.want) {
					t.Errorf("poll = %s after %v, want %s after %v", w.Body, took, c.want, c.took)
				}
				if _, _, watches := f.tree.WatchStats(); watches != 0 {
					t.Errorf("%d watches remain, want 0", watches)
				}
			})
		})
	}
}

func TestLongPollsAreValidated(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		expect := func(query string, want int) {
			if w := f.send(http.MethodGet, "value?"+query, ""); w.Code != want {
				t.Errorf("GET with %q = %d %s, want %d", query, w.Code, w.Body, want)
			}
		}
		for _, query := range []string{"wait=1s", "index=x", "index=0&wait=11m", "index=0&wait=0s",
			"index=0&version=0", "index=0&path=relative"} {
			expect(query, http.StatusBadRequest)
		}
	})
}

// A client that alternates between the sides of a partition must not poll in a busy loop.
func TestLongPollWithoutQuorumDelaysUnknownIndex(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixtureWith(t, memtier.Options{Contract: readonlyContract(), Histories: 10})
		f.change("put")
		f.tree.SetReadOnly(true)
		for index, want := range []time.Duration{0, longpoll.CatchUpTime} {
			began := time.Now()
			w := f.send(http.MethodGet, fmt.Sprint("value?index=", index), "")
			if took := time.Since(began); w.Code != http.StatusOK || took != want {
				t.Errorf("poll with index %d = %d after %v, want 200 after %v", index, w.Code, took, want)
			}
		}
	})
}

func TestLongPollFailsImmediatelyIfValueCannotBeRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.tree.SetUnavailable(tiers.ErrUnavailable)
		began := time.Now()
		w := f.send(http.MethodGet, "value?index=0", "")
		if took := time.Since(began); w.Code != http.StatusServiceUnavailable || took > 0 {
			t.Errorf("poll = %d after %v, want 503 immediately", w.Code, took)
		}
	})
}
