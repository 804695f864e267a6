package admin

import (
	"maps"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// response holds the slot, the place and the memory of one request, and is the ResponseWriter of
// its handler.
//
// A client decides how long a response above delivery.SmallResponse lasts. Before its first byte,
// such a response therefore exchanges its slot for a waiter's place, and is charged to the
// responseBudget. Only a read can be refused for the lack of either. Any other response continues
// with what it has.
//
// A read that finds no memory does not wait with its response, which would pin that memory anyway.
// The response is dropped instead, and the handler is called again once the memory is reserved.
type response struct {
	http.ResponseWriter // nil before run
	h                   *handler
	request             *http.Request

	hasSlot   bool
	release   func() // returns the place; nil without one
	asked     bool   // the request has tried to take a place
	placeless bool   // it counts in handler.placeless

	refusable bool
	started   bool  // the header has been passed on
	delayed   bool  // the handler has set status 200, which waits for the first write
	declared  bool  // the handler has called Admit
	written   int64 // the size of the body so far
	dropped   error // the reason why the handler's response is discarded
	needs     int64 // the memory of a response that was dropped for the lack of it

	account  account
	charged  bool // the budget may know account
	reserved bool // the handler is running for the second time

	held int64 // the memory of a stream, which is independent of the account
}

var _ delivery.Account = (*response)(nil)

// takeSlot takes one of handler.slots, and reports whether one was free.
func (x *response) takeSlot() bool {
	select {
	case x.h.slots <- struct{}{}:
		x.hasSlot = true
	default:
	}
	return x.hasSlot
}

// takePlace takes a waiter's place, and returns the request's slot if it has one.
func (x *response) takePlace(w http.ResponseWriter, r *http.Request) error {
	x.asked = true
	release, err := x.h.cfg.TakePlace(w, r)
	if err == nil {
		x.release = release
		x.returnSlot()
	}
	return err
}

func (x *response) returnSlot() {
	if x.hasSlot {
		x.hasSlot = false
		<-x.h.slots
	}
}

// close returns everything that the request holds.
func (x *response) close() {
	x.returnMemory()
	x.Hold(0)
	x.returnSlot()
	if x.release != nil {
		x.release()
	}
	if x.placeless {
		<-x.h.placeless
	}
}

func (x *response) returnMemory() {
	if x.charged {
		x.charged = false
		x.h.responses.unpin(&x.account)
	}
}

// run calls the handler of e for an admitted request of the given kind.
func (x *response) run(e *row, kind kind, w http.ResponseWriter, r *http.Request) {
	x.ResponseWriter, x.request = w, r
	x.refusable = e.isRepeatableRead(r, kind)
	// The header has few fields yet, so this usually does not allocate.
	header := make(http.Header)
	maps.Copy(header, w.Header())
	x.call(e, r)
	if x.dropped == nil {
		return
	}

	x.returnMemory()
	maps.DeleteFunc(w.Header(), func(name string, _ []string) bool { return name != "Connection" })
	delete(header, "Connection") // takePlace has decided that
	maps.Copy(w.Header(), header)
	if x.needs > 0 {
		x.charged = true
		x.dropped = x.h.responses.reserve(r.Context(), &x.account, x.needs)
	}
	if x.dropped != nil {
		httpjson.Error(w, x.dropped)
		return
	}

	if kind == immediate { // the other kinds are already authorized again
		var finish func()
		x.ResponseWriter, r, finish = x.h.reauthorize(w, r, e.access, late)
		defer finish()
	}
	x.reserved, x.delayed, x.declared, x.written = true, false, false, 0
	x.call(e, longpoll.WithoutWait(r))
}

func (x *response) call(e *row, r *http.Request) {
	e.serve(x, r)
	if x.delayed && x.dropped == nil {
		x.start()
	}
}

// Admit implements delivery.Account.
func (x *response) Admit(m delivery.Memory) bool {
	x.declared = true
	return x.request.Method == http.MethodHead || x.leaveSlot() && x.pin(m)
}

// Hold implements delivery.Account.
func (x *response) Hold(bytes int64) bool {
	if bytes != x.held && !x.h.responses.hold(bytes-x.held) {
		return false
	}
	x.held = bytes
	return true
}

// leaveSlot tries once to exchange the slot for a place, and reports whether the response may
// continue. A limited number of reads keep their slots instead, so that waiters that have taken all
// places do not lock them out.
func (x *response) leaveSlot() bool {
	if x.asked {
		return x.dropped == nil
	}
	err := x.takePlace(x.ResponseWriter, x.request)
	if err == nil || !x.refusable || x.started {
		return true
	}
	select {
	case x.h.placeless <- struct{}{}:
		x.placeless = true
	default:
		x.dropped = err
	}
	return x.placeless
}

// pin charges m to the budget, and reports whether the response may continue.
func (x *response) pin(m delivery.Memory) bool {
	limit := noOverrun
	switch {
	case x.refusable && x.started:
		limit = doubleOverrun
	case !x.refusable, x.reserved:
		limit = anyOverrun
	}
	x.charged = true
	if x.h.responses.pin(&x.account, m, limit) {
		return true
	}

	if x.started {
		x.account.out.Abort()
		return false
	}
	x.dropped, x.needs = errResponsesFull, m.Own
	for _, data := range m.Shared {
		x.needs += int64(len(data))
	}
	return false
}

// start passes on the header.
func (x *response) start() {
	if x.delayed {
		x.delayed = false
		x.ResponseWriter.WriteHeader(http.StatusOK)
	}
	x.started = true
}

// WriteHeader implements http.ResponseWriter.
func (x *response) WriteHeader(code int) {
	switch {
	case x.dropped != nil, x.delayed, x.started:
	case code == http.StatusOK:
		x.delayed = true
	default:
		x.started = true
		x.ResponseWriter.WriteHeader(code)
	}
}

// Write implements http.ResponseWriter.
func (x *response) Write(b []byte) (int, error) {
	x.written += int64(len(b))
	if x.dropped != nil || x.isLarge() && !x.leaveSlot() {
		return 0, x.dropped
	}
	switch {
	case x.declared, x.request.Method == http.MethodHead:
	case len(b) > delivery.SmallResponse:
		if !x.pin(delivery.Memory{Shared: [][]byte{b}}) {
			return 0, errResponsesFull
		}
		defer x.h.responses.unpin(&x.account)
	case x.reserved && !x.started: // the response has become small
		x.h.responses.unpin(&x.account)
	}
	x.start()
	return x.ResponseWriter.Write(b)
}

// isLarge reports whether the body is known to exceed delivery.SmallResponse.
func (x *response) isLarge() bool {
	size := x.written
	if length := x.Header()["Content-Length"]; !x.started && len(length) > 0 {
		size, _ = strconv.ParseInt(length[0], 10, 64)
	}
	return size > delivery.SmallResponse && x.request.Method != http.MethodHead
}

// FlushError implements the flush of http.ResponseController, which can start a response.
func (x *response) FlushError() error {
	if x.dropped != nil {
		return x.dropped
	}
	x.start()
	return http.NewResponseController(x.ResponseWriter).Flush()
}

// Unwrap gives http.ResponseController access to the underlying writer. It returns nil for a
// dropped response, so that the handler cannot abort the one that replaces it.
func (x *response) Unwrap() http.ResponseWriter {
	if x.dropped != nil {
		return nil
	}
	return x.ResponseWriter
}
