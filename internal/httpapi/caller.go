package httpapi

import (
	"hash/crc32"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/gate"
)

// tagHeader is where an HTTP request says what it is for.
const tagHeader = "Strata-Tag"

// lookHeader is for requests of people who look at the server: they are no traffic.
const lookHeader = "Strata-Look"

// withCaller returns r with its caller, who is asked for then: see traffic.CallerOf. What the handler
// asks of the cluster is not told, as the request itself is: see exchange.
func withCaller(r *http.Request) *http.Request {
	from := traffic.Caller{Tag: r.Header.Get(tagHeader), Untold: true}
	from.Client, _ = netip.ParseAddrPort(r.RemoteAddr) // or it is not known
	if admin.SignedIn(r) {
		from.Identities = append(from.Identities, "user:"+admin.UserOf(r))
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 { // as for ZooKeeper clients
		name, err := certs.Subject(r.TLS.VerifiedChains[0][0].RawSubject)
		if err == nil {
			from.Identities = append(from.Identities, "x509:"+name)
		}
	}
	return r.WithContext(traffic.WithCaller(r.Context(), from))
}

// exchange is a request over HTTP as tables of traffic have it: once, whatever its answer takes.
type exchange struct {
	http.ResponseWriter
	asked gate.Request
	from  traffic.Caller
	begun time.Time     // when limits had let it through
	held  time.Duration // before
	waits bool          // for a change, however long that takes
	code  int
	bytes int // of the answer
}

// WriteHeader implements http.ResponseWriter.
func (x *exchange) WriteHeader(code int) {
	x.code = code
	x.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter.
func (x *exchange) Write(b []byte) (int, error) {
	n, err := x.ResponseWriter.Write(b)
	x.bytes += n
	return n, err
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// waitsForChange tells whether a request wants to hear of the next change, or of all of them.
func waitsForChange(r *http.Request) bool {
	return r.URL.Query().Has("index") ||
		strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// record records the request.
func (x *exchange) record(to traffic.Sink) {
	address := x.from.Client.Addr()
	stands, whole, wanted := to.Sample(crc32.ChecksumIEEE(address.AsSlice()))
	if !wanted {
		return
	}
	r := traffic.Request{
		For: stands, Whole: whole, At: x.begun, Held: x.held, Op: x.asked.Op.String(),
		Path: x.asked.Path, Client: x.from.Client, Tag: x.from.Tag, In: x.asked.Bytes, Out: x.bytes,
		Watch: x.waits,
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

// callerOf names who has sent a request to the admin listener, for what is kept of a change.
func callerOf(r *http.Request) tiers.Identity {
	name := admin.UserOf(r)
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		name += "@" + host
	}
	return tiers.Tag(name)
}
