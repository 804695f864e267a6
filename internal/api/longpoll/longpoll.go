// Package longpoll defines the parameters and limits that the long polls of Strata's HTTP APIs
// share. A response has an index, which is a hash of the state that it shows. A request that passes
// it back waits until the state has another index.
package longpoll

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/text/confparse"
)

const (
	// defaultWait and MaxWait are the default and maximum durations of a long poll.
	defaultWait = 30 * time.Second
	MaxWait     = 10 * time.Minute
	// CatchUpTime is how long a long poll waits for this process to catch up if the client's index
	// may come from a server that is ahead. It also limits the request rate of a client that
	// alternates between servers with different views, for example during a partition.
	CatchUpTime = 500 * time.Millisecond
	// IndexMask limits an index to the 53 bits that a JavaScript number represents exactly.
	IndexMask = 1<<53 - 1
	// DefaultLimit is the default size of a [Limit]. A server's file descriptors and memory usually
	// impose a lower one.
	DefaultLimit = 100_000
)

// ErrStopping is the response of a server that is shutting down.
var ErrStopping = errors.New("this server is stopping: retry at another member or agent")

// Options holds the query parameters "index" and "wait".
type Options struct {
	Index uint64        // the request waits until the index differs from this one
	Wait  time.Duration // the timeout, or 0 if the request is not a long poll
}

// Requested reports whether r has the form of a long poll. Its parameters may be invalid.
func Requested(r *http.Request) bool {
	return r.Method == http.MethodGet && httpinput.Param(r, "index") != ""
}

// StreamRequested reports whether r asks for server-sent events instead of one response.
func StreamRequested(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// Parse returns the options of a request. A HEAD request never waits. Errors have the status 400.
func Parse(r *http.Request) (Options, error) {
	index, wait := httpinput.Param(r, "index"), httpinput.Param(r, "wait")
	switch {
	case r.Method == http.MethodHead, index == "" && wait == "":
		return Options{}, nil
	case index == "":
		return Options{}, httpjson.BadRequest("the wait parameter requires index=N, the index from the previous response")
	}

	o := Options{Wait: defaultWait}
	var err error
	if o.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
		return Options{}, httpjson.BadRequest("index=%q: want the index from the previous response", index)
	}
	if wait == "" {
		return o, nil
	}
	if o.Wait, err = confparse.ParseDuration(wait); err != nil || o.Wait <= 0 || o.Wait > MaxWait {
		return Options{}, httpjson.BadRequest("wait=%q: want a duration with its unit, like 30s, and at most 10m", wait)
	}
	return o, nil
}

// WithoutWait returns a request that repeats r after its wait has ended. A long poll remains one,
// because a plain read could return an older state.
func WithoutWait(r *http.Request) *http.Request {
	if !Requested(r) {
		return r
	}
	query := r.URL.Query()
	query.Set("wait", "1ms")
	r = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	return r
}

// Limit is a semaphore for long polls and event streams, each of which occupies a connection.
type Limit chan struct{}

// Acquire admits a request, which must then call Release, or fails immediately.
func (l Limit) Acquire() error {
	select {
	case l <- struct{}{}:
		return nil
	default:
		return fmt.Errorf("this server has reached its limit of %d long polls and streams: use another member, or run an agent on each host",
			cap(l))
	}
}

// Release undoes a successful Acquire.
func (l Limit) Release() { <-l }
