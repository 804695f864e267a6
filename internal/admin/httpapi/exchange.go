package httpapi

import (
	"hash/crc32"
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// Exchange wraps a ResponseWriter to record an HTTP request once in the traffic statistics, however
// many cluster requests it causes.
type Exchange struct {
	http.ResponseWriter
	Request *http.Request // names its client in its context; see withTrafficCaller

	sink      traffic.Sink
	operation gate.Request
	ticket    *gate.Ticket // nil unless a rate limit applies
	finished  bool
	from      traffic.Caller
	begun     time.Time     // when the rate limits admitted the request
	held      time.Duration // time spent throttled
	waits     bool          // the request is a long poll or a stream
	code      int
	bytes     int // size of the response
}

// WriteHeader implements http.ResponseWriter.
func (x *Exchange) WriteHeader(code int) {
	x.code = code
	x.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter.
func (x *Exchange) Write(b []byte) (int, error) {
	n, err := x.ResponseWriter.Write(b)
	x.bytes += n
	return n, err
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (x *Exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// Finish accounts for the request. Further calls do nothing.
func (x *Exchange) Finish() {
	if x.finished {
		return
	}
	x.finished = true
	if x.ticket != nil {
		x.ticket.Done(time.Now(), x.bytes)
	}
	if !isConsoleRead(x.Request) {
		x.record(x.sink)
	}
}

// record adds the finished HTTP request to the traffic statistics, if it is selected for sampling.
func (x *Exchange) record(to traffic.Sink) {
	address := x.from.Client.Addr()
	stands, whole, wanted := to.Sample(crc32.ChecksumIEEE(address.AsSlice()))
	if !wanted {
		return
	}
	r := traffic.Request{
		For: stands, Whole: whole, At: x.begun, Held: x.held, Op: x.operation.Op.String(),
		Path: x.operation.Path, Client: x.from.Client, Tag: x.from.Tag, In: x.operation.Bytes,
		Out:   x.bytes,
		Watch: x.waits, Multi: x.operation.Multi,
	}
	if !x.waits {
		r.Took = time.Since(x.begun)
	}
	if x.code >= http.StatusBadRequest {
		r.Error = http.StatusText(x.code)
	}
	if len(x.from.Identities) > 0 {
		r.Identity = x.from.Identities[0]
	}
	to.Record(&r)
}
