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
)

// A long poll is answered when there is something new, or at the end of its wait.
func TestPoll(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		f, stop := c.front(t, discoveryhttp.Config{MaxWaiting: 2})
		defer stop()
		f.wants(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		s := f.get(api)
		answers := make(chan discoveryhttp.Service)
		poll := func(wait string) {
			go func() {
				answers <- f.get(api + "?wait=" + wait + "&index=" +
					strconv.FormatUint(s.Index, 10))
			}()
		}
		began := time.Now()
		poll("1m")
		if same := <-answers; same.Index != s.Index || told(&same) != "a:1" ||
			time.Since(began) != time.Minute {
			t.Errorf("after %v: %+v", time.Since(began), same)
		}
		poll("10m")
		poll("10m")
		pass(time.Second)
		f.wants(503, "limit of 2 long polls", "GET", api+"?index="+strconv.FormatUint(s.Index, 10), "")
		f.wants(200, "", "GET", api, "")
		began = time.Now()
		f.wants(201, "", "PUT", api+"/b:1", "")
		for range 2 {
			if other := <-answers; other.Index == s.Index || told(&other) != "a:1 b:1" ||
				time.Since(began) > 0 {
				t.Errorf("after %v: %+v", time.Since(began), other)
			}
		}
		s = f.get(api + "?index=1&wait=10m") // an unknown index
		poll("10m")
		pass(time.Second)
		f.Close()
		if last := <-answers; last.Index != s.Index {
			t.Errorf("at the end of the process: %+v", last)
		}
	})
}

// longPoll runs the documented loop for d, alternating between fronts, and returns the responses.
func longPoll(d time.Duration, fronts ...*front) (responses []discoveryhttp.Service) {
	var index uint64
	// The limit on the count stops a loop that spins without advancing fake time.
	for start := time.Now(); time.Since(start) < d && len(responses) < 1000; {
		s := fronts[len(responses)%len(fronts)].get(
			api + "?wait=30s&index=" + strconv.FormatUint(index, 10))
		index, responses = s.Index, append(responses, s)
	}
	return responses
}

func TestPollAlternatesBetweenMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		one, stopOne := c.front(t, discoveryhttp.Config{})
		defer stopOne()
		two, stopTwo := c.front(t, discoveryhttp.Config{})
		defer stopTwo()
		one.get(api) // this member learns of the instance from an event, the other from a read
		pass(time.Second)
		one.wants(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		pass(time.Second)
		if n := len(longPoll(time.Minute, one, two)); n != 3 {
			t.Errorf("%d responses in a minute without changes, want 3", n)
		}

		// A change between two polls is reported immediately by either member.
		for _, body := range []string{`"weight": 2`, `"load": 0.5`, `"metadata": {"a": "b"}`,
			`"ports": {"admin": 2}`, `"state": "warning"`} {
			old := one.get(api).Index
			one.wants(200, "", "PUT", api+"/a:1", `{"ttl": "1h", `+body+`}`)
			pass(5 * time.Second)
			start, path := time.Now(), api+"?index="+strconv.FormatUint(old, 10)
			a, b := one.get(path).Index, two.get(path).Index
			if a == old || a != b || a >= 1<<53 || time.Since(start) > 0 {
				t.Errorf("%s: index %d became %d and %d after %v", body, old, a, b,
					time.Since(start))
			}
		}
	})
}

func TestPollIsThrottledWhileMembersDisagree(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		// Separate directories stand in for the two sides of a partition.
		ahead, stopAhead := c.front(t, discoveryhttp.Config{})
		defer stopAhead()
		behind, stopBehind := c.front(t, discoveryhttp.Config{Dir: "/services/other"})
		defer stopBehind()
		ahead.wants(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		pass(time.Second)
		if n := len(longPoll(10*time.Second, ahead, behind)); n > 21 {
			t.Errorf("%d responses in 10s, want at most two per second", n)
		}

		// A member that catches up in time does not return its older view.
		path := api + "?wait=10s&index=" + strconv.FormatUint(ahead.get(api).Index, 10)
		response := make(chan discoveryhttp.Service)
		start := time.Now()
		go func() { response <- behind.get(path) }()
		pass(100 * time.Millisecond)
		behind.wants(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
		if s := <-response; told(&s) != "a:1" || time.Since(start) != 10*time.Second {
			t.Errorf("after %v: %+v", time.Since(start), s)
		}
	})
}

// pipe is the ResponseWriter of a stream.
type pipe struct {
	*httptest.ResponseRecorder
	w *io.PipeWriter
}

func (p *pipe) Write(b []byte) (int, error) { return p.w.Write(b) }

// A stream tells the service, and then each change.
func TestStream(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		f, stop := c.front(t, discoveryhttp.Config{})
		defer stop()
		f.wants(201, "", "PUT", api+"/a:1", `{"ttl": "1h"}`)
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
		next := func(want string) (s discoveryhttp.Service) {
			t.Helper()
			for lines.Scan() {
				if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
					if err := json.Unmarshal([]byte(data), &s); err != nil || told(&s) != want {
						t.Errorf("%s, %v; want %s", data, err, want)
					}
					if polled := f.get(api).Index; s.Index != polled {
						t.Errorf("the event has index %d, a poll %d", s.Index, polled)
					}
					return s
				}
			}
			t.Errorf("it ends, and %s is to come", want)
			return s
		}
		if s := next("a:1"); s.Instances == nil {
			t.Errorf("it does not begin with the whole service: %+v", s)
		}
		f.wants(201, "", "PUT", api+"/b:1", `{"ttl": "2m"}`)
		if s := next("b:1"); s.Instances != nil {
			t.Errorf("a change has the whole service: %+v", s)
		}
		f.wants(200, "", "PUT", api+"/b:1", `{"ttl": "2m", "state": "draining"}`)
		next("b:1=draining")
		next("-b:1") // not renewed
		if began := time.Now(); lines.Scan() && lines.Text() != "" || !lines.Scan() ||
			lines.Text() != ":" || time.Since(began) > 15*time.Second {
			t.Errorf("%q after %v without a change", lines.Text(), time.Since(began))
		}
		f.Close()
		for lines.Scan() {
		}
	})
}
