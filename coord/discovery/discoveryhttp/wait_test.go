package discoveryhttp_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

func TestLongPollReturnsOnChangeTimeoutOrShutdown(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{MaxWaiting: 2})
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		s := f.get(api)
		responses := make(chan servicejson.Service)
		poll := func(wait string) {
			go func() {
				responses <- f.get(api + "?wait=" + wait + "&index=" +
					strconv.FormatUint(s.Index, 10))
			}()
		}
		began := time.Now()
		poll("1m")
		if same := <-responses; same.Index != s.Index || formatService(&same) != "a:1" ||
			time.Since(began) != time.Minute {
			t.Errorf("poll returned after %v with %+v, want the unchanged service after 1m",
				time.Since(began), same)
		}
		poll("10m")
		poll("10m")
		advance(time.Second)
		f.wantResponse(503, "limit of 2 long polls", "GET",
			api+"?index="+strconv.FormatUint(s.Index, 10), "")
		f.wantResponse(200, "", "GET", api, "")
		began = time.Now()
		f.wantResponse(201, "", "PUT", api+"/b:1", "")
		for range 2 {
			if other := <-responses; other.Index == s.Index || formatService(&other) != "a:1 b:1" ||
				time.Since(began) > 0 {
				t.Errorf("poll returned after %v with %+v, want the new instance immediately",
					time.Since(began), other)
			}
		}
		s = f.get(api + "?index=1&wait=10m") // an unknown index
		poll("10m")
		advance(time.Second)
		f.Close()
		if last := <-responses; last.Index != s.Index {
			t.Errorf("poll at shutdown = %+v, want the unchanged index", last)
		}
	})
}

// longPoll runs the documented loop for d, alternating between fronts, and returns the responses.
func longPoll(d time.Duration, fronts ...*frontend) (responses []servicejson.Service) {
	var index uint64
	// The limit on the count stops a loop that spins without advancing fake time.
	for start := time.Now(); time.Since(start) < d && len(responses) < 1000; {
		s := fronts[len(responses)%len(fronts)].get(
			api + "?wait=30s&index=" + strconv.FormatUint(index, 10))
		index, responses = s.Index, append(responses, s)
	}
	return responses
}

func TestLongPollIndexIsConsistentAcrossMembers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		one, stopOne := c.frontend(t, discoveryhttp.Config{})
		defer stopOne()
		two, stopTwo := c.frontend(t, discoveryhttp.Config{})
		defer stopTwo()
		one.get(api) // this member learns of the instance from an event, the other from a read
		advance(time.Second)
		one.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		advance(time.Second)
		if n := len(longPoll(time.Minute, one, two)); n != 3 {
			t.Errorf("%d responses in a minute without changes, want 3", n)
		}

		// A change between two polls is reported immediately by either member.
		for _, body := range []string{`"weight": 2`, `"load": 0.5`, `"metadata": {"a": "b"}`,
			`"ports": {"admin": 2}`, `"state": "warning"`} {
			old := one.get(api).Index
			one.wantResponse(200, "", "PUT", api+"/a:1", `{"ttl": "1h", `+body+`}`)
			advance(5 * time.Second)
			start, path := time.Now(), api+"?index="+strconv.FormatUint(old, 10)
			a, b := one.get(path).Index, two.get(path).Index
			if a == old || a != b || a >= 1<<53 || time.Since(start) > 0 {
				t.Errorf("%s: index %d became %d and %d after %v", body, old, a, b,
					time.Since(start))
			}
		}
	})
}

// A long-polling client alternates between two members that list different instances. Every
// response looks like a change, which must not make the client spin.
func TestPollIsThrottledWhileMembersDisagree(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		// Separate directories stand in for the two sides of a partition.
		ahead, stopAhead := c.frontend(t, discoveryhttp.Config{})
		defer stopAhead()
		behind, stopBehind := c.frontend(t, discoveryhttp.Config{Dir: "/services/other"})
		defer stopBehind()
		ahead.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		advance(time.Second)
		if n := len(longPoll(10*time.Second, ahead, behind)); n > 21 {
			t.Errorf("%d responses in 10s, want at most two per second", n)
		}

		// A member that catches up in time does not return its older view.
		path := api + "?wait=10s&index=" + strconv.FormatUint(ahead.get(api).Index, 10)
		response := make(chan servicejson.Service)
		start := time.Now()
		go func() { response <- behind.get(path) }()
		advance(100 * time.Millisecond)
		behind.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		if s := <-response; formatService(&s) != "a:1" || time.Since(start) != 10*time.Second {
			t.Errorf("poll returned after %v with %+v, want a:1 after 10s", time.Since(start), s)
		}
	})
}

// pipe is the ResponseWriter of a stream.
type pipe struct {
	*httptest.ResponseRecorder
	w *io.PipeWriter
}

func (p *pipe) Write(b []byte) (int, error) { return p.w.Write(b) }

func TestStreamSendsServiceAndThenChanges(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, w := io.Pipe()
		go func() {
			request := httptest.NewRequestWithContext(ctx, "GET", api, nil)
			request.Header.Set("Accept", "text/event-stream")
			f.ServeHTTP(&pipe{httptest.NewRecorder(), w}, request)
			w.Close()
		}()
		lines := bufio.NewScanner(r)
		next := func(want string) (s servicejson.Service) {
			t.Helper()
			for lines.Scan() {
				if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
					if err := json.Unmarshal([]byte(data), &s); err != nil ||
						formatService(&s) != want {
						t.Errorf("event = %s, %v; want %s", data, err, want)
					}
					if polled := f.get(api).Index; s.Index != polled {
						t.Errorf("the event has index %d, a poll %d", s.Index, polled)
					}
					return s
				}
			}
			t.Errorf("the stream closed, want event %s", want)
			return s
		}
		if s := next("a:1"); s.Instances == nil {
			t.Errorf("first event = %+v, want the complete service", s)
		}
		f.wantResponse(201, "", "PUT", api+"/b:1", `{"ttl": "2m"}`)
		if s := next("b:1"); s.Instances != nil {
			t.Errorf("second event = %+v, want only the change", s)
		}
		f.wantResponse(200, "", "PUT", api+"/b:1", `{"ttl": "2m", "state": "draining"}`)
		next("b:1=draining")
		next("-b:1") // not renewed
		if began := time.Now(); lines.Scan() && lines.Text() != "" || !lines.Scan() ||
			lines.Text() != ":" || time.Since(began) > 15*time.Second {
			t.Errorf("idle stream sent %q after %v, want a keepalive comment within 15s",
				lines.Text(), time.Since(began))
		}
		f.Close()
		for lines.Scan() {
		}
	})
}
