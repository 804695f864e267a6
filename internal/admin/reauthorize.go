package admin

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// closeTimeout is how long a revoked stream waits for a client that has stopped reading.
const closeTimeout = time.Second

var errRevoked = errors.New("the caller's permissions were revoked during the request")

// reauthorize authorizes a request again when its response starts, and after each change of the
// users. Otherwise a user who is removed or demoted meanwhile would receive data that was written
// afterward. The handler must use the returned writer and request. After the handler, finish sends
// any refusal, unless the response has started. A watch receives it as its last line.
func (h *handler) reauthorize(
	w http.ResponseWriter, r *http.Request, need privilege, kind kind,
) (_ http.ResponseWriter, _ *http.Request, finish func()) {
	who := httpapi.CallerOf(r)
	gated := &gatedWriter{ResponseWriter: w, monitor: &h.users, authorize: func() *refusal {
		now, no := h.cfg.Access.admit(r, need)
		lost := func(id tiers.Identity) bool { return !slices.Contains(now.identities, id) }
		if no == nil && slices.ContainsFunc(who.Identities, lost) {
			return refuse(http.StatusForbidden,
				"the permissions of user %s have changed during the request: repeat it", now.name)
		}
		return no
	}}
	header := w.Header().Clone()
	watched, stop := r, func() {}
	if kind == stream {
		watched, stop = gated.watchStream(r)
	}

	return gated, watched, func() {
		stop()
		if gated.refused == nil {
			return
		}
		h.auditDenial(r, who.Name, gated.refused)
		if !gated.started {
			clear(w.Header()) // drop the headers of the discarded response
			maps.Copy(w.Header(), header)
			gated.refused.send(w)
		} else if r.Pattern == watchPattern {
			httpapi.EndWatch(w, httpjson.WithStatus(gated.refused.code, errors.New(gated.refused.text)))
		}
	}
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

// watchStream returns a copy of r that is canceled after a refusal. An idle stream would otherwise
// keep its connection, and its share of the limit on streams. The caller must call stop.
func (g *gatedWriter) watchStream(r *http.Request) (_ *http.Request, stop func()) {
	var monitor sync.WaitGroup
	ctx, cancel := context.WithCancelCause(r.Context())
	monitor.Go(func() {
		// Take the snapshot first, so that a change during the check ends the wait.
		for seen := g.monitor.snapshot(); g.permitted(false); seen = g.monitor.snapshot() {
			if g.monitor.awaitChange(ctx, seen) != nil {
				return
			}
		}
		control := http.NewResponseController(g.ResponseWriter)
		_ = control.SetWriteDeadline(time.Now().Add(closeTimeout))
		cancel(errRevoked)
	})
	return r.WithContext(ctx), func() {
		cancel(nil)
		monitor.Wait()
	}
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
// nil, so that the handler cannot abort the response that carries the refusal.
func (g *gatedWriter) Unwrap() http.ResponseWriter {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refused != nil {
		return nil
	}
	return g.ResponseWriter
}
