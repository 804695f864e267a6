package admin

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/tiers"
)

// closeTimeout is how long a revoked stream waits for a client that has stopped reading.
const closeTimeout = time.Second

var errRevoked = errors.New("the caller's permissions were revoked during the request")

// isStream reports whether the response to r continues until the client disconnects.
func isStream(r *http.Request) bool {
	return r.URL.Path == "/v1/traffic/requests" ||
		r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// respondsLate reports whether r waits, for up to minutes, before its response starts.
func respondsLate(r *http.Request) bool {
	return longpoll.Requested(r) || r.URL.Path == "/v1/limits/trial" ||
		r.URL.Path == "/v1/limits/cluster/trial" || r.Pattern == "POST /v1/locks/holder"
}

// serveReauthorized calls next, and authorizes the request again when the response starts, and
// after each change of the users. Otherwise a user who is removed or demoted meanwhile would
// receive data that was written afterward. If it returns a refusal and started is false, it has
// sent nothing.
func (h handler) serveReauthorized(
	need privilege, next http.HandlerFunc, w http.ResponseWriter, r *http.Request,
) (no *refusal, started bool) {
	gated := &gatedWriter{ResponseWriter: w, monitor: h.users, authorize: func() *refusal {
		now, no := h.admit(r, need)
		lost := func(id tiers.Identity) bool { return !slices.Contains(now.identities, id) }
		if no == nil && slices.ContainsFunc(httpapi.CallerOf(r).Identities, lost) {
			return refuse(http.StatusForbidden,
				"the permissions of user %s have changed during the request: repeat it", now.name)
		}
		return no
	}}
	header := w.Header().Clone()
	if isStream(r) {
		gated.serveStream(next, r)
	} else {
		next(gated, r)
	}

	if gated.refused != nil && !gated.started { // drop the headers of the discarded response
		clear(w.Header())
		maps.Copy(w.Header(), header)
	}
	return gated.refused, gated.started
}

// gatedWriter passes a response on only while authorize permits that. A refusal is final.
type gatedWriter struct {
	http.ResponseWriter
	monitor   *userMonitor
	authorize func() *refusal

	mu      sync.Mutex // guards the fields below while the handler runs
	users   *[]User    // as of the last call of authorize
	started bool       // part of the response has been passed on
	refused *refusal
}

// serveStream calls next, and cancels its request after a refusal. An idle stream would otherwise
// keep its connection, and its share of the limit on streams.
func (g *gatedWriter) serveStream(next http.HandlerFunc, r *http.Request) {
	var monitor sync.WaitGroup
	defer monitor.Wait()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	monitor.Go(func() {
		// Take the snapshot first, so that a change during the check ends the wait.
		for seen := g.monitor.snapshot(); g.permitted(false); seen = g.monitor.snapshot() {
			if g.monitor.awaitChange(ctx, seen) != nil {
				return
			}
		}
		// Without support for deadlines, a blocked write ends when the client disconnects.
		control := http.NewResponseController(g.ResponseWriter)
		_ = control.SetWriteDeadline(time.Now().Add(closeTimeout))
		cancel(errRevoked)
	})
	next(g, r.WithContext(ctx))
}

// permitted reports whether the response may continue. If sends is set, the caller then passes on
// part of it.
func (g *gatedWriter) permitted(sends bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refused != nil {
		return false
	}
	// Read the users first, so that a change during authorize causes another check.
	if users := g.monitor.snapshot(); !g.started || users != g.users {
		g.users = users
		if g.refused = g.authorize(); g.refused != nil {
			return false
		}
	}
	g.started = g.started || sends
	return true
}

func (g *gatedWriter) WriteHeader(code int) {
	if g.permitted(true) {
		g.ResponseWriter.WriteHeader(code)
	}
}

func (g *gatedWriter) Write(b []byte) (int, error) {
	if !g.permitted(true) {
		return 0, errRevoked
	}
	return g.ResponseWriter.Write(b)
}

// FlushError implements the flush of http.ResponseController, which can start a response.
func (g *gatedWriter) FlushError() error {
	if !g.permitted(true) {
		return errRevoked
	}
	return http.NewResponseController(g.ResponseWriter).Flush()
}

// Unwrap gives http.ResponseController access to the underlying writer. After a refusal it returns
// nil, so that the handler cannot abort the response or extend its deadline.
func (g *gatedWriter) Unwrap() http.ResponseWriter {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refused != nil {
		return nil
	}
	return g.ResponseWriter
}
