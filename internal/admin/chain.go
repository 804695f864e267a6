package admin

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// route returns a handler that finds the row of a request, and passes both to serve.
func (h *handler) route(rows []row) (http.Handler, error) {
	// This mux gets only requests that match none of its patterns, and responds with 404 or 405.
	unknown := http.NewServeMux()
	for _, e := range rows {
		unknown.Handle(e.pattern, http.NotFoundHandler())
	}

	mux := http.NewServeMux()
	for _, e := range slices.Concat(rows, h.fallbacks(unknown.ServeHTTP)) {
		if err := e.check(); err != nil {
			return nil, err
		}
		mux.HandleFunc(e.pattern, func(w http.ResponseWriter, r *http.Request) { h.serve(&e, w, r) })
	}
	// The limits on bodies enclose the mux, because they must also apply to its redirects. They
	// thus see the end of every request, including each one that is refused before its body is
	// read.
	bodies := &uploads{maxBytes: h.cfg.UploadBytes, maxReading: h.cfg.Connections * 3 / 8}
	return bodies.limit(mux), nil
}

// serve applies the rules of e to a request, and then calls the row's handler. A step that refuses
// the request responds itself, and a step that must see the response wraps w. A wrapper that comes
// before the first step therefore sees every response, including all refusals.
func (h *handler) serve(e *row, w http.ResponseWriter, r *http.Request) {
	need, kind := e.access.of(r), e.kind.of(r)
	// Thousands of applications may wait at a time, so they take a waiter's place instead of a
	// slot.
	isWaiter := (kind == waiting || kind == stream) && e.rate != operator

	// 1. Limit the requests that can block on a stalled member, so that connections remain for
	// probes.
	if kind != probe && !isWaiter {
		if !h.takeSlot(w) {
			return
		}
		defer func() { <-h.slots }()
	}

	// 2. Authorize the caller. The audit record begins first, so that it includes a denial.
	if no := h.cfg.Access.checkBrowser(r, need); no != nil {
		no.send(w)
		return
	}
	if !need.open {
		who, no := h.cfg.Access.admit(r, need)
		h.cfg.Access.nameTokenFile(w, r, who)
		if e.audit != unaudited && who.name != "" {
			var record func()
			w, r, record = h.auditChange(w, r, who, e.audit)
			defer record()
		}
		if no != nil {
			h.auditDenial(r, who.name, no)
			no.send(w)
			return
		}
		r = withCaller(r, who)
	}
	if kind == late || kind == waiting || kind == stream {
		var finish func()
		w, r, finish = h.reauthorize(w, r, need, kind)
		defer finish()
	}

	// 3. Refuse input that the handler would ignore.
	if err := e.input.Check(r); err != nil {
		httpjson.Error(w, err)
		return
	}

	// 4. Record an application's traffic, and apply the rate limits.
	if e.rate != operator {
		x, admitted := h.cfg.Limits.Throttle(w, r,
			httpapi.ThrottleOptions{Waits: isWaiter, Exempt: e.rate == lease})
		defer x.Finish()
		if !admitted {
			return
		}
		w, r = x, x.Request
	}

	// 5. Limit the waiters. This comes last, so that a refused request takes no place.
	if isWaiter {
		release, err := h.cfg.TakePlace(w, r)
		if err != nil {
			httpjson.Error(w, err)
			return
		}
		defer release()
	}

	e.serve(w, r)
}

// takeSlot takes one of h.slots. If none is free, it refuses the request and returns false.
func (h *handler) takeSlot(w http.ResponseWriter) bool {
	select {
	case h.slots <- struct{}{}:
		return true
	default:
		w.Header().Set("Retry-After", "10")
		httpjson.Text(w, http.StatusServiceUnavailable,
			fmt.Sprintf("too many admin requests in flight (%d): run \"strata status\" to check whether this server is stalled", cap(h.slots)))
		return false
	}
}
