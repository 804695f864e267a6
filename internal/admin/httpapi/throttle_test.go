package httpapi

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// throttled applies c to next. Requests with an index wait, and those for an instance are exempt.
func throttled(c *Limits, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x, admitted := c.Throttle(w, r,
			ThrottleOptions{Waits: longpoll.Requested(r), Exempt: r.URL.Path == "/v1/services/api/1"})
		defer x.Finish()
		if admitted {
			next.ServeHTTP(x, x.Request)
		}
	})
}

// TestThrottleDelaysAndRejectsOnlyMatchingRequests also checks that renewals are exempt.
func TestThrottleDelaysAndRejectsOnlyMatchingRequests(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var c Limits
		c.Init(NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
		set := func(all ...traffic.Limit) {
			t.Helper()
			if err := c.Gate.Set(all); err != nil {
				t.Fatal(err)
			}
		}
		h := throttled(&c, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "answered")
		}))
		send := func(method, target, tag string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
			r.RemoteAddr = "10.0.0.7:4000"
			r.Header.Set(tagHeader, tag)
			h.ServeHTTP(w, r)
			return w
		}
		// sendFor10s sends requests for ten seconds, and counts the responses.
		sendFor10s := func(method, target, tag string) (served, rejected int) {
			for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
				switch w := send(method, target, tag); {
				case w.Code == http.StatusOK && w.Body.String() == "answered":
					served++
				case w.Code == http.StatusTooManyRequests && w.Header().Get("Retry-After") != "" &&
					strings.Contains(w.Body.String(), "rate limit for"):
					rejected++
				default:
					t.Fatalf("%s %s = %d %v %s, want 200, or 429 with Retry-After",
						method, target, w.Code, w.Header(), w.Body)
				}
				time.Sleep(10 * time.Millisecond)
			}
			return served, rejected
		}

		set(traffic.Limit{Tag: "noisy", Path: "/config", Rate: 5})
		const value = "/v1/config/value?path=/config/app"
		if n, rejected := sendFor10s("GET", value, "noisy"); n < 48 || n > 52 || rejected > 0 {
			t.Errorf("at 5 requests/s: %d served, %d rejected, want about 50 and 0", n, rejected)
		}
		if n, rejected := sendFor10s("GET", value, "quiet"); n != 1000 || rejected > 0 {
			t.Errorf("another tag: %d served, %d rejected, want 1000 and 0", n, rejected)
		}
		if n, _ := sendFor10s("GET", "/v1/tree?path=/other", "noisy"); n != 1000 {
			t.Errorf("another path: %d served, want 1000", n)
		}

		set(traffic.Limit{Client: "10.0.0.7", Rate: 0.01})
		for _, target := range []string{value, "/v1/services/api", "/v1/http_sd",
			"/v1/tree/find?below=/"} {
			if n, rejected := sendFor10s("GET", target, ""); n > 1 || rejected < 9 || rejected > 10 {
				t.Errorf("%s at 0.01 requests/s: %d served, %d rejected, want at most 1, and 9 or 10",
					target, n, rejected)
			}
		}
		if after := send("GET", value, "").Header().Get("Retry-After"); len(after) != 2 {
			t.Errorf("Retry-After = %q, want two digits", after)
		}
		if n, rejected := sendFor10s("PUT", "/v1/services/api/1", ""); n != 1000 || rejected > 0 {
			t.Errorf("renewals: %d served, %d rejected, want 1000 and 0", n, rejected)
		}
		set(traffic.Limit{Path: "/services/api", Rate: 0.01})
		if n, _ := sendFor10s("GET", "/v1/services/api", ""); n != 1 {
			t.Errorf("limit on the service's path: %d served, want 1", n)
		}
		set()
		if w := send("GET", value, ""); w.Code != http.StatusOK {
			t.Errorf("GET without a limit = %d %s, want 200", w.Code, w.Body)
		}
		if len(c.held) > 0 {
			t.Errorf("waiting requests = %d, want 0", len(c.held))
		}
	})
}

// requestCounter is a sink that counts all requests.
type requestCounter struct {
	traffic.Sink
	count atomic.Int64
}

func (*requestCounter) Sample(uint32) (weight int, whole, wanted bool) { return 1, true, true }
func (c *requestCounter) Record(*traffic.Request)                      { c.count.Add(1) }

func TestThrottleAccountsForEachRequestOnce(t *testing.T) {
	const value = "/v1/config/value?path=/config/app"
	for name, c := range map[string]struct {
		method, target string
		console        bool
		during, after  int64 // the recorded requests while the handler runs, and afterwards
		others         int   // the status of another request while the handler runs
	}{
		"read":          {"GET", value, false, 0, 1, http.StatusTooManyRequests},
		"long poll":     {"GET", value + "&index=1", false, 1, 1, http.StatusOK},
		"console read":  {"GET", value, true, 0, 0, http.StatusTooManyRequests},
		"console write": {"PUT", value, true, 0, 1, http.StatusTooManyRequests},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				var l Limits
				l.Init(NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
				recorded := new(requestCounter)
				l.Requests.Sink = recorded
				if err := l.Gate.Set([]traffic.Limit{{Path: "/config", Concurrent: 1}}); err != nil {
					t.Fatal(err)
				}
				expect := func(when string, requests int64, status int) {
					t.Helper()
					if got := recorded.count.Load(); got != requests {
						t.Errorf("recorded requests %s = %d, want %d", when, got, requests)
					}
					w := httptest.NewRecorder()
					throttled(&l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).
						ServeHTTP(w, httptest.NewRequest(http.MethodGet, value, nil))
					if got := recorded.count.Swap(requests) - requests; w.Code != status || got != 1 {
						t.Errorf("another request %s = %d with %d records, want %d with one",
							when, w.Code, got, status)
					}
				}

				r := httptest.NewRequest(c.method, c.target, nil)
				r.Header.Set(lookHeader, strconv.FormatBool(c.console))
				throttled(&l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
					expect("during the request", c.during, c.others)
				})).ServeHTTP(httptest.NewRecorder(), r)
				expect("after the request", c.after, http.StatusOK)
			})
		})
	}
}
