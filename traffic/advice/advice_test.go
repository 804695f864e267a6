package advice

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/traffic"
)

// world sends requests, one every tenth of a second.
type world struct {
	*Adviser
	now time.Time
}

func newWorld() *world {
	return &world{New(), time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)}
}

func (w *world) ask(client, op, path string, more ...func(*traffic.Request)) {
	w.now = w.now.Add(100 * time.Millisecond)
	r := &traffic.Request{At: w.now, Op: op, Path: path, In: 50, Out: 100,
		Client: netip.MustParseAddrPort(client + ":4000")}
	for _, f := range more {
		f(r)
	}
	w.Add(r)
}

func watched(r *traffic.Request)    { r.Watch = true }
func large(r *traffic.Request)      { r.Out = 1 << 20 }
func missing(r *traffic.Request)    { r.Error = "NoNode" }
func ephemeral(r *traffic.Request)  { r.Ephemeral = true }
func sequential(r *traffic.Request) { r.Sequential = true }
func constant(r *traffic.Request)   { r.Value = 42 }

func TestHabits(t *testing.T) {
	for want, do := range map[string]func(*world){
		"10.0.0.1 reads /config/app 50 times in 5s, without a watch": func(w *world) {
			for range 50 {
				w.ask("10.0.0.1", "getData", "/config/app")
			}
		},
		"10.0.0.1 (and likewise 2 other clients) reads /config/app 30 times in 9s, without a watch": func(w *world) {
			for range 30 {
				for i := range 3 {
					w.ask(fmt.Sprintf("10.0.0.%d", i+1), "getData", "/config/app")
				}
			}
		},
		"10.0.0.1 reads 40 children of /services/api one by one, 5 times": func(w *world) {
			for range 5 {
				w.ask("10.0.0.1", "getChildren", "/services/api", watched)
				for i := range 40 {
					w.ask("10.0.0.1", "getData", fmt.Sprintf("/services/api/%d", i))
				}
			}
		},
		"10.0.0.1 reads 100 children of /hosts one by one, 8 times": func(w *world) {
			for i := range 500 {
				if i >= 190 && i < 283 { // of these nothing was heard
					continue
				}
				for session := range 2 {
					as := func(r *traffic.Request) { r.Session = int64(session + 1) }
					if i%100 == 0 {
						w.ask("10.0.0.1", "getChildren", "/hosts", as)
					}
					w.ask("10.0.0.1", "getData", fmt.Sprintf("/hosts/%d", i%100), as)
				}
			}
		},
		"10.0.0.1 reads the children of /hosts one by one, 3 times": func(w *world) {
			for range 3 {
				w.ask("10.0.0.1", "getChildren", "/hosts")
				for i := range 120 { // each of them twice
					w.ask("10.0.0.1", "getData", fmt.Sprintf("/hosts/%d", i/2))
				}
			}
		},
		"10.0.0.1 connects 30 times in 3s": func(w *world) {
			for range 30 {
				w.ask("10.0.0.1", "connect", "")
			}
		},
		"10.0.0.1 (probe) connects 30 times in 3s": func(w *world) {
			for range 30 {
				w.ask("10.0.0.1", "connect", "")
				w.now = w.now.Add(-100 * time.Millisecond)
				w.ask("10.0.0.1", "auth", "", func(r *traffic.Request) { r.Tag = "probe" })
			}
			for range 25 { // of these no more was heard
				w.ask("10.0.0.1", "connect", "")
			}
		},
		"10.0.0.1 connects 300 times in 30s": func(w *world) {
			for i := range 300 {
				w.ask("10.0.0.1", "connect", "")
				if i < 29 { // a tenth is not to blame
					w.now = w.now.Add(-100 * time.Millisecond)
					w.ask("10.0.0.2", "connect", "")
				}
			}
		},
		"10.0.0.1 reads /b 21 times in 2s, without a watch": func(w *world) {
			for i := range 100 { // many sessions of one machine, of which none reads often
				w.ask("10.0.0.1", "getData", "/a", func(r *traffic.Request) {
					r.Session = int64(i%10 + 1)
				})
			}
			for range 21 {
				w.ask("10.0.0.1", "getData", "/b")
			}
		},
		"10.0.0.1 gets error NoNode from delete on /a, 25 times in 2s": func(w *world) {
			for range 25 {
				w.ask("10.0.0.1", "delete", "/a", missing)
			}
		},
		"10.0.0.1 rewrites /a with an unchanged value, 39 of 40 times": func(w *world) {
			for range 40 {
				w.ask("10.0.0.1", "setData", "/a", constant)
			}
		},
		"10.0.0.1 reads /config/app 300 times in 30s, without a watch": func(w *world) {
			w.ask("10.0.0.1", "getChildren", "/config", watched)
			for range 300 { // and no other child
				w.ask("10.0.0.1", "getData", "/config/app")
			}
		},
		"up to 150 clients connect within 10s, 2 times": func(w *world) {
			for range 2 {
				for i := range 150 {
					w.now = w.now.Add(-50 * time.Millisecond)
					w.ask(fmt.Sprintf("10.0.0.%d", i), "reconnect", "")
				}
				w.now = w.now.Add(time.Hour)
			}
		},
		"10.0.0.1 fails to create the ephemeral znode /leader because it already exists, and does not check its owner": func(w *world) {
			w.ask("10.0.0.1", "create", "/leader", missing, ephemeral, func(r *traffic.Request) {
				r.Error = "NodeExists"
			})
			for range 100 {
				w.ask("10.0.0.1", "exists", "/app", watched)
			}
		},
		"10.0.0.0 (and likewise 9 other clients) waits for the heavily contended lock /locks/all": func(w *world) {
			for i := range 100 {
				client := fmt.Sprintf("10.0.0.%d", i%10)
				w.ask(client, "create", "/locks/all/lock-", ephemeral, sequential)
				w.ask(client, "getChildren", "/locks/all", watched)
				w.ask(client, "exists", fmt.Sprintf("/locks/all/lock-%010d", i), watched)
			}
		},
		"10.0.0.1 reads the large value /a (1024 KiB), 50 times in 5s, 50 MiB in total": func(w *world) {
			w.ask("10.0.0.2", "getData", "/a", large)
			for range 50 {
				w.ask("10.0.0.1", "getData", "/a", large)
			}
		},
		"10.0.0.1 reads and writes the large value /a (1024 KiB), 2 times in a second, 2048 KiB in total": func(w *world) {
			w.ask("10.0.0.1", "getData", "/a", large)
			w.ask("10.0.0.1", "setData", "/a", func(r *traffic.Request) { r.In = 1 << 20 })
		},
		"10.0.0.1 lists the children of /a (1024 KiB per response), once": func(w *world) {
			w.ask("10.0.0.1", "getChildren", "/a", large)
		},
	} {
		w := newWorld()
		do(w)
		found := w.Findings(10)
		if len(found) != 1 || found[0].What != want || found[0].Advice == "" ||
			found[0].Last.Before(w.now.Add(-2*time.Hour)) {
			t.Errorf("found %+v, want %q", found, want)
		}
	}
}

// TestOpenSessions: whoever comes back to its session has not left it behind.
func TestOpenSessions(t *testing.T) {
	for back, want := range map[bool]int{false: 2, true: 1} {
		w := newWorld()
		for range 30 {
			w.ask("10.0.0.1", "connect", "")
			w.Left(&traffic.Left{At: w.now, Client: netip.MustParseAddrPort("10.0.0.1:4000")})
			if back {
				w.ask("10.0.0.1", "reconnect", "")
			}
		}
		found := w.Findings(10) // that it connects all the time is one
		if len(found) != want || !back && !slices.ContainsFunc(found, func(f Finding) bool {
			return f.What == "10.0.0.1 disconnects without closing its session, 30 times in 3s"
		}) {
			t.Errorf("back: %v: %+v", back, found)
		}
	}
}

// TestLive: habits are told beside the figures, while there are signs of them.
func TestLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sink := &counter{}
		l := Beside(sink)
		for i := range 100 {
			l.Record(&traffic.Request{At: time.Now(), Op: "getData", Path: "/a", Tag: "shop",
				Whole: i%2 == 0})
			time.Sleep(100 * time.Millisecond)
		}
		found := l.Findings(time.Minute, 10)
		const want = "shop reads /a at least 50 times in 10s, without a watch"
		if len(found) != 1 || found[0].What != want ||
			!slices.Equal(found[0].Who, []Who{{Tag: "shop"}}) || sink.requests != 100 {
			t.Errorf("%+v, of %d requests", found, sink.requests)
		}
		for range 60 { // others stand for the rest
			l.Record(&traffic.Request{At: time.Now(), Op: "getData", Path: "/a", Tag: "shop",
				For: 8})
			time.Sleep(10 * time.Second)
		}
		found = l.Findings(time.Minute, 10)
		if len(found) != 1 || time.Since(found[0].Last) > 10*time.Second {
			t.Errorf("it goes on: %+v", found)
		}
		time.Sleep(6 * time.Minute)
		if found := l.Findings(time.Minute, 10); len(found) > 0 {
			t.Errorf("later: %+v", found)
		}
	})
}

type counter struct {
	traffic.Sink
	requests int
}

func (c *counter) Record(*traffic.Request) { c.requests++ }

// TestGoodManners: clients that do as they should are left alone.
func TestGoodManners(t *testing.T) {
	w := newWorld()
	for range 90 { // programs of one machine that start together
		w.ask("10.0.0.9", "connect", "")
		w.now = w.now.Add(-90 * time.Millisecond)
	}
	for i := range 1000 {
		client := fmt.Sprintf("10.0.1.%d", i%250)
		if i < 250 {
			w.ask(client, "connect", "")
			w.ask(client, "getChildren", "/services/api", watched)
		}
		w.ask(client, "getData", "/config/app", watched)
		w.ask(client, "setData", "/state", func(r *traffic.Request) { r.Value = uint64(i + 1) })
		w.ask(client, "getData", fmt.Sprintf("/services/api/%d", i%10), watched)
		w.ask(client, "exists", "/locks/"+strings.Repeat("x", i%7), watched)
		if i%100 == 0 { // now and then is no polling
			w.now = w.now.Add(5 * time.Minute)
			w.ask("10.0.0.1", "getData", "/config/now-and-then")
		}
	}
	if found := w.Findings(10); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
}

func TestLockRecipeIsNotPolling(t *testing.T) {
	w := newWorld()
	for range 50 {
		w.ask("10.0.0.1", "exists", "/locks/a")
		w.ask("10.0.0.1", "create", "/locks/a/x__lock__", ephemeral, sequential)
		w.ask("10.0.0.1", "getChildren", "/locks/a")
	}
	if found := w.Findings(10); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
	for range 50 { // a waiter that spins is still reported
		w.ask("10.0.0.1", "getChildren", "/locks/a")
	}
	if found := w.Findings(10); len(found) != 1 || found[0].Habit != Polling {
		t.Errorf("found %+v, want polling", found)
	}
}
