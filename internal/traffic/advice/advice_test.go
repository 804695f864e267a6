package advice

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// feeder feeds an Adviser one request every 100ms.
type feeder struct {
	*Adviser
	now time.Time
}

func newFeeder() *feeder {
	return &feeder{New(), time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)}
}

func (feed *feeder) send(client, op, path string, more ...func(*traffic.Request)) {
	feed.now = feed.now.Add(100 * time.Millisecond)
	r := &traffic.Request{At: feed.now, Op: op, Path: path, In: 50, Out: 100,
		Client: netip.MustParseAddrPort(client + ":4000")}
	for _, f := range more {
		f(r)
	}
	feed.Add(r)
}

func watched(r *traffic.Request)    { r.Watch = true }
func large(r *traffic.Request)      { r.Out = 1 << 20 }
func missing(r *traffic.Request)    { r.Error = "NoNode" }
func ephemeral(r *traffic.Request)  { r.Ephemeral = true }
func sequential(r *traffic.Request) { r.Sequential = true }
func constant(r *traffic.Request)   { r.Value = 42 }

// Each case generates the traffic of one anti-pattern. Its map key is the expected finding.
func TestAdviserDetectsAntiPatterns(t *testing.T) {
	for want, do := range map[string]func(*feeder){
		"10.0.0.1 sends multi requests that the route of /services/app refuses": func(feed *feeder) {
			feed.send("10.0.0.1", "multi", "/services/app",
				func(r *traffic.Request) { r.Error = "Unimplemented" })
		},
		"10.0.0.1 reads /config/app 50 times in 5s, without a watch": func(feed *feeder) {
			for range 50 {
				feed.send("10.0.0.1", "getData", "/config/app")
			}
		},
		"10.0.0.1 (and likewise 2 other clients) reads /config/app 30 times in 9s, without a watch": func(feed *feeder) {
			for range 30 {
				for i := range 3 {
					feed.send(fmt.Sprintf("10.0.0.%d", i+1), "getData", "/config/app")
				}
			}
		},
		"10.0.0.1 reads 40 children of /services/api one by one, 5 times": func(feed *feeder) {
			for range 5 {
				feed.send("10.0.0.1", "getChildren", "/services/api", watched)
				for i := range 40 {
					feed.send("10.0.0.1", "getData", fmt.Sprintf("/services/api/%d", i))
				}
			}
		},
		"10.0.0.1 reads 100 children of /hosts one by one, 8 times": func(feed *feeder) {
			for i := range 500 {
				if i >= 190 && i < 283 { // a gap in the sampled traffic
					continue
				}
				for session := range 2 {
					as := func(r *traffic.Request) { r.Session = int64(session + 1) }
					if i%100 == 0 {
						feed.send("10.0.0.1", "getChildren", "/hosts", as)
					}
					feed.send("10.0.0.1", "getData", fmt.Sprintf("/hosts/%d", i%100), as)
				}
			}
		},
		"10.0.0.1 reads the children of /hosts one by one, 3 times": func(feed *feeder) {
			for range 3 {
				feed.send("10.0.0.1", "getChildren", "/hosts")
				for i := range 120 { // read each child twice
					feed.send("10.0.0.1", "getData", fmt.Sprintf("/hosts/%d", i/2))
				}
			}
		},
		"10.0.0.1 connects 30 times in 3s": func(feed *feeder) {
			for range 30 {
				feed.send("10.0.0.1", "connect", "")
			}
		},
		"10.0.0.1 (probe) connects 30 times in 3s": func(feed *feeder) {
			for range 30 {
				feed.send("10.0.0.1", "connect", "")
				feed.now = feed.now.Add(-100 * time.Millisecond)
				feed.send("10.0.0.1", "auth", "", func(r *traffic.Request) { r.Tag = "probe" })
			}
			for range 25 { // connections whose later requests were not sampled
				feed.send("10.0.0.1", "connect", "")
			}
		},
		"10.0.0.1 connects 300 times in 30s": func(feed *feeder) {
			for i := range 300 {
				feed.send("10.0.0.1", "connect", "")
				if i < 29 { // a client with under a tenth of the connects is not named
					feed.now = feed.now.Add(-100 * time.Millisecond)
					feed.send("10.0.0.2", "connect", "")
				}
			}
		},
		"10.0.0.1 reads /b 21 times in 2s, without a watch": func(feed *feeder) {
			for i := range 100 { // many sessions on one host, each of which reads rarely
				feed.send("10.0.0.1", "getData", "/a", func(r *traffic.Request) {
					r.Session = int64(i%10 + 1)
				})
			}
			for range 21 {
				feed.send("10.0.0.1", "getData", "/b")
			}
		},
		"10.0.0.1 gets error NoNode from delete on /a, 25 times in 2s": func(feed *feeder) {
			for range 25 {
				feed.send("10.0.0.1", "delete", "/a", missing)
			}
		},
		"10.0.0.1 rewrites /a with an unchanged value, 39 of 40 times": func(feed *feeder) {
			for range 40 {
				feed.send("10.0.0.1", "setData", "/a", constant)
			}
		},
		"10.0.0.1 reads /config/app 300 times in 30s, without a watch": func(feed *feeder) {
			feed.send("10.0.0.1", "getChildren", "/config", watched)
			for range 300 { // only one child is read
				feed.send("10.0.0.1", "getData", "/config/app")
			}
		},
		"up to 150 clients connect within 10s, 2 times": func(feed *feeder) {
			for range 2 {
				for i := range 150 {
					feed.now = feed.now.Add(-50 * time.Millisecond)
					feed.send(fmt.Sprintf("10.0.0.%d", i), "reconnect", "")
				}
				feed.now = feed.now.Add(time.Hour)
			}
		},
		"10.0.0.1 fails to create the ephemeral znode /leader because it already exists, and does not check its owner": func(feed *feeder) {
			feed.send("10.0.0.1", "create", "/leader", missing, ephemeral, func(r *traffic.Request) {
				r.Error = "NodeExists"
			})
			for range 100 {
				feed.send("10.0.0.1", "exists", "/app", watched)
			}
		},
		"10.0.0.0 (and likewise 9 other clients) waits for the heavily contended lock /locks/all": func(feed *feeder) {
			for i := range 100 {
				client := fmt.Sprintf("10.0.0.%d", i%10)
				feed.send(client, "create", "/locks/all/lock-", ephemeral, sequential)
				feed.send(client, "getChildren", "/locks/all", watched)
				feed.send(client, "exists", fmt.Sprintf("/locks/all/lock-%010d", i), watched)
			}
		},
		"10.0.0.1 reads the large value /a (1024 KiB), 50 times in 5s, 50 MiB in total": func(feed *feeder) {
			feed.send("10.0.0.2", "getData", "/a", large)
			for range 50 {
				feed.send("10.0.0.1", "getData", "/a", large)
			}
		},
		"10.0.0.1 reads and writes the large value /a (1024 KiB), 2 times in a second, 2048 KiB in total": func(feed *feeder) {
			feed.send("10.0.0.1", "getData", "/a", large)
			feed.send("10.0.0.1", "setData", "/a", func(r *traffic.Request) { r.In = 1 << 20 })
		},
		"10.0.0.1 lists the children of /a (1024 KiB per response), once": func(feed *feeder) {
			feed.send("10.0.0.1", "getChildren", "/a", large)
		},
	} {
		feed := newFeeder()
		do(feed)
		found := feed.Findings(10)
		if len(found) != 1 || found[0].What != want || found[0].Advice == "" ||
			found[0].Last.Before(feed.now.Add(-2*time.Hour)) {
			t.Errorf("Findings() = %+v, want only %q", found, want)
		}
	}
}

func TestResumedSessionIsNotReportedAsAbandoned(t *testing.T) {
	for resumes, want := range map[bool]int{false: 2, true: 1} {
		feed := newFeeder()
		for range 30 {
			feed.send("10.0.0.1", "connect", "")
			feed.Left(&traffic.Left{At: feed.now, Client: netip.MustParseAddrPort("10.0.0.1:4000")})
			if resumes {
				feed.send("10.0.0.1", "reconnect", "")
			}
		}
		found := feed.Findings(10) // frequent connects are always one of the findings
		if len(found) != want || !resumes && !slices.ContainsFunc(found, func(f Finding) bool {
			return f.What == "10.0.0.1 disconnects without closing its session, 30 times in 3s"
		}) {
			t.Errorf("resumes = %v: Findings() = %+v, want %d", resumes, found, want)
		}
	}
}

func TestAntiPatternIsReportedOnlyWhileItsTrafficContinues(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
			t.Errorf("Findings() = %+v after %d forwarded requests, want %q after 100", found,
				sink.requests, want)
		}
		for range 60 { // sampled requests, each with a weight of 8
			l.Record(&traffic.Request{At: time.Now(), Op: "getData", Path: "/a", Tag: "shop",
				For: 8})
			time.Sleep(10 * time.Second)
		}
		found = l.Findings(time.Minute, 10)
		if len(found) != 1 || time.Since(found[0].Last) > 10*time.Second {
			t.Errorf("Findings() during sampled traffic = %+v, want one recent finding", found)
		}
		time.Sleep(6 * time.Minute)
		if found := l.Findings(time.Minute, 10); len(found) > 0 {
			t.Errorf("Findings() after the traffic stopped = %+v, want none", found)
		}
	})
}

type counter struct {
	traffic.Sink
	requests int
}

func (c *counter) Record(*traffic.Request) { c.requests++ }

func TestWellBehavedClientsProduceNoFindings(t *testing.T) {
	feed := newFeeder()
	for range 90 { // processes on one host that start together
		feed.send("10.0.0.9", "connect", "")
		feed.now = feed.now.Add(-90 * time.Millisecond)
	}
	for i := range 1000 {
		client := fmt.Sprintf("10.0.1.%d", i%250)
		if i < 250 {
			feed.send(client, "connect", "")
			feed.send(client, "getChildren", "/services/api", watched)
		}
		feed.send(client, "getData", "/config/app", watched)
		feed.send(client, "setData", "/state", func(r *traffic.Request) { r.Value = uint64(i + 1) })
		feed.send(client, "getData", fmt.Sprintf("/services/api/%d", i%10), watched)
		feed.send(client, "exists", "/locks/"+strings.Repeat("x", i%7), watched)
		if i%100 == 0 { // occasional reads are not polling
			feed.now = feed.now.Add(5 * time.Minute)
			feed.send("10.0.0.1", "getData", "/config/now-and-then")
		}
	}
	if found := feed.Findings(10); len(found) > 0 {
		t.Errorf("Findings() = %+v, want none", found)
	}
}

func TestLockRecipeIsNotReportedAsPolling(t *testing.T) {
	feed := newFeeder()
	for range 50 {
		feed.send("10.0.0.1", "exists", "/locks/a")
		feed.send("10.0.0.1", "create", "/locks/a/x__lock__", ephemeral, sequential)
		feed.send("10.0.0.1", "getChildren", "/locks/a")
	}
	if found := feed.Findings(10); len(found) > 0 {
		t.Errorf("Findings() = %+v, want none", found)
	}
	for range 50 { // a waiter that spins is still reported
		feed.send("10.0.0.1", "getChildren", "/locks/a")
	}
	if found := feed.Findings(10); len(found) != 1 || found[0].Habit != Polling {
		t.Errorf("found %+v, want polling", found)
	}
}
