package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// maxThrottleDelay is how long an HTTP request waits for a limit before it is refused.
const maxThrottleDelay = time.Second

// ThrottleOptions describes a request to [Limits.Throttle].
type ThrottleOptions struct {
	Waits  bool // it is a long poll, a stream or a request that waits for a lock
	Exempt bool // it counts as traffic, but no limit applies to it
}

// Throttle records r as traffic and applies the rate limits. If it does not admit r, it has
// responded. Otherwise the handler must use x and x.Request. The caller must call x.Finish in both
// cases.
//
// A request is accounted for once, when it finishes. A request that waits, such as a long poll,
// counts as finished when it is admitted. Otherwise it would use up a concurrency limit while it is
// idle, and appear in the statistics minutes late.
func (c *Limits) Throttle(
	w http.ResponseWriter, r *http.Request, o ThrottleOptions,
) (x *Exchange, admitted bool) {
	r = withTrafficCaller(r)
	x = &Exchange{
		ResponseWriter: w, Request: r, sink: c.Requests.Sink, operation: gateRequestOf(r),
		from: traffic.CallerOf(r.Context()), waits: o.Waits, code: http.StatusOK,
	}
	var refusal *gate.Refusal
	if c.Gate.Any() && !o.Exempt {
		x.ticket, refusal = c.admit(r, x)
	}
	x.begun = time.Now()

	if refusal != nil {
		x.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(refusal.After.Seconds()))))
		httpjson.Text(x, http.StatusTooManyRequests, fmt.Sprintf(
			"rate limit for %s exceeded: retry after %v (see \"strata limit list\")",
			printableName(refusal.Limit), refusal.After.Round(time.Millisecond)))
		return x, false
	}
	if x.waits {
		x.Finish()
	}
	return x, true
}

// isConsoleRead reports whether r is one of the web console's polls, which would distort the
// statistics that the console shows.
func isConsoleRead(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get(lookHeader) == "true"
}

// admit waits until the rate limits allow r. It returns a Refusal if the wait would be too long, or
// if the client disconnects.
func (c *Limits) admit(r *http.Request, x *Exchange) (*gate.Ticket, *gate.Refusal) {
	pass := gate.NewPass(gate.Client{Address: x.from.Client.Addr().Unmap().WithZone(""),
		Identities: x.from.Identities, Tag: x.from.Tag})
	arrived := time.Now()
	late := arrived.Add(maxThrottleDelay)
	ticket, limited := pass.Admit(c.Gate, &x.operation, arrived)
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
		ticket, limited = pass.Admit(c.Gate, &x.operation, time.Now())
	}
	return ticket, limited
}

// gateRequestOf maps r to the equivalent ZooKeeper request, for matching against limits.
func gateRequestOf(r *http.Request) gate.Request {
	if txn, ok := r.Body.(*txnBody); ok {
		return txn.gateRequest()
	}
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
