package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// maxThrottleDelay is how long an HTTP request waits for a limit before it is refused.
const maxThrottleDelay = time.Second

// Throttle is middleware that records requests as traffic and applies the rate limits.
//
// Both account for a request once, when it finishes. A request that waits, such as a long poll,
// counts as finished when it is admitted. Otherwise it would use up a concurrency limit while it is
// idle, and appear in the statistics minutes late.
func (c *Limits) Throttle(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = withTrafficCaller(r)
		x := &exchange{ResponseWriter: w, request: gateRequestOf(r),
			from: traffic.CallerOf(r.Context()), waits: longpoll.Waits(r), code: http.StatusOK}
		ticket, refusal := c.admit(r, x)
		x.begun = time.Now()
		finish := sync.OnceFunc(func() {
			if ticket != nil {
				ticket.Done(time.Now(), x.bytes)
			}
			if !isConsoleRead(r) {
				x.record(c.Requests.Sink)
			}
		})
		defer finish()

		if refusal != nil {
			x.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(refusal.After.Seconds()))))
			httpjson.Text(x, http.StatusTooManyRequests, fmt.Sprintf(
				"rate limit for %s exceeded: retry after %v (see \"strata limit list\")",
				printableName(refusal.Limit), refusal.After.Round(time.Millisecond)))
			return
		}
		if x.waits {
			finish()
		}
		next.ServeHTTP(x, r)
	})
}

// isConsoleRead reports whether r is one of the web console's polls, which would distort the
// statistics that the console shows.
func isConsoleRead(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get(lookHeader) == "true"
}

// keepsLease reports whether r changes a service instance, or renews or releases a lock. Like
// session heartbeats, these are never throttled: healthy clients would otherwise expire.
func keepsLease(r *http.Request) bool {
	if r.URL.Path == holderPath {
		return r.Method == http.MethodPut || r.Method == http.MethodDelete
	}
	return r.Method != http.MethodGet && r.Method != http.MethodHead &&
		strings.HasPrefix(r.URL.Path, "/v1/services/")
}

// admit waits until the rate limits allow r. It returns a Refusal if the wait would be too long, or
// if the client disconnects.
func (c *Limits) admit(r *http.Request, x *exchange) (*gate.Ticket, *gate.Refusal) {
	if !c.Gate.Any() || keepsLease(r) {
		return nil, nil
	}
	pass := gate.NewPass(gate.Client{Address: x.from.Client.Addr().Unmap().WithZone(""),
		Identities: x.from.Identities, Tag: x.from.Tag})
	arrived := time.Now()
	late := arrived.Add(maxThrottleDelay)
	ticket, limited := pass.Admit(c.Gate, &x.request, arrived)
	if limited == nil {
		return ticket, nil
	}
	defer func() { x.held = max(1, time.Since(arrived)) }()
	select {
	case c.held <- struct{}{}:
		defer func() { <-c.held }()
	default:
		return nil, limited
	}
	for limited != nil && time.Now().Before(late) && r.Context().Err() == nil {
		_ = retry.Sleep(r.Context(), min(limited.After, time.Until(late))) // the loop checks the context
		ticket, limited = pass.Admit(c.Gate, &x.request, time.Now())
	}
	return ticket, limited
}

// gateRequestOf maps r to the equivalent ZooKeeper request, for matching against limits.
func gateRequestOf(r *http.Request) gate.Request {
	x := gate.Request{Op: jute.OpSetData, Bytes: int(max(0, r.ContentLength)) + len(r.RequestURI)}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		x.Op = jute.OpGetData
	case http.MethodDelete:
		x.Op = jute.OpDelete
	}
	x.Path = cmp.Or(httpinput.Param(r, "path"), httpinput.Param(r, "below"), "/")
	if path := strings.TrimPrefix(r.URL.Path, "/v1"); strings.HasPrefix(path, "/services") {
		x.Path = path
	} else if path == "/http_sd" {
		x.Path = "/services"
	}
	return x
}

// printableName quotes the name of a limit if it has characters that a terminal would interpret.
func printableName(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
