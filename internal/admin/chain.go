package admin

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/delivery"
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
	// The limits on bodies and the writer enclose the mux, because they must also apply to its
	// redirects. The writer is outermost, so that it discards an unread body after the request has
	// returned its slot and its memory.
	bodies := &uploads{
		maxBytes: h.cfg.UploadBytes, maxBody: h.cfg.MaxBody, maxReading: h.cfg.Connections * 3 / 8,
	}
	limited := bodies.limit(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		delivery.Serve(limited, w, r)
	}), nil
}

// serve applies the rules of e to a request, and then calls the row's handler. A step that refuses
// the request responds itself, and a step that must see the response wraps w. A wrapper that comes
// before the first step therefore sees every response, including all refusals.
func (h *handler) serve(e *row, w http.ResponseWriter, r *http.Request) {
	need, kind := e.access.of(r), e.kind.of(r)
	// Thousands of applications may wait at a time, so they take a waiter's place instead of a
	// slot.
	isWaiter := (kind == waiting || kind == stream) && e.rate != operator
	held := &response{h: h, account: account{out: delivery.WriterOf(w)}}
	defer held.close()

	// 1. Limit the requests that can block on a stalled member, so that connections remain for
	// probes.
	if kind != probe && !isWaiter && !held.takeSlot() {
		w.Header().Set("Retry-After", "10")
		httpjson.Text(w, http.StatusServiceUnavailable,
			fmt.Sprintf("too many admin requests in flight (%d): run \"strata status\" to check whether this server is stalled", cap(h.slots)))
		return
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
			var record func([]slog.Attr)
			w, r, record = h.auditChange(w, r, who, e.audit)
			defer func() { record(httpapi.AuditedOperations(r)) }() // step 4 finds them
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
	if e.rate == transaction {
		httpapi.ParseTxn(r)
	}
	if e.rate != operator {
		x, admitted := h.cfg.Limits.Throttle(w, r,
			httpapi.ThrottleOptions{Waits: isWaiter, Exempt: e.rate == lease})
		defer x.Finish()
		if !admitted {
			return
		}
		w, r = x, x.Request
	}

	// 5. Limit the waiters. This is the last check, so that a refused request takes no place.
	if isWaiter {
		if err := held.takePlace(w, r); err != nil {
			httpjson.Error(w, err)
			return
		}
	}

	// 6. Call the handler, and limit its response if that turns out to be large.
	held.run(e, kind, w, r)
}
