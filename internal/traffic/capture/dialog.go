package capture

import (
	"bytes"
	"cmp"
	"net/netip"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// maxPending limits the requests per connection that await a response, because a capture may
// contain only one direction.
const maxPending = 10_000

// dialog holds the protocol state of one connection: the client's identity and its pending
// requests.
type dialog struct {
	callbacks *Config
	client    netip.AddrPort
	known     bool // the connection is known to use the ZooKeeper protocol
	counted   bool // the connection is included in Stats.Connections
	session   int64
	identity  string
	tag       string
	closes    bool             // the client has sent a closeSession request
	hungUp    time.Time        // when the client closed the connection, or zero if it did not
	waiting   []pendingRequest // requests that await a response, oldest first
}

// pendingRequest is a request whose response has not been seen yet.
type pendingRequest struct {
	traffic.Request
	xid  int32
	op   jute.Opcode
	auth jute.AuthRequest // set only for auth requests
}

// connect decodes a client's handshake. It returns false if the message is not a ZooKeeper
// handshake.
func (d *dialog) connect(f *frames, at time.Time) bool {
	var r jute.ConnectRequest
	if f.size > 64 || r.Decode(jute.NewDecoder(f.body())) != nil || r.ProtocolVersion != 0 ||
		r.Timeout <= 0 || len(r.Password) > jute.PasswordLen {
		return false
	}
	op := traffic.OpConnect
	if r.SessionID != 0 {
		op = traffic.OpReconnect
	}
	d.known = true
	d.addPending(pendingRequest{At: at, Op: op, In: 4 + f.size,
		op: jute.OpCreateSession})
	return true
}

// request decodes a client request. It returns false if the message is not a valid request.
func (d *dialog) request(f *frames, at time.Time) bool {
	if !d.known && d.connect(f, at) { // the capture missed the connection's SYN
		return true
	}
	var h jute.RequestHeader
	dec := jute.NewDecoder(f.body())
	if f.size < jute.RequestHeaderLen || h.Decode(dec) != nil ||
		!d.known && strings.HasPrefix(h.Op.String(), "opcode") {
		return false
	}
	d.known, d.closes = true, d.closes || h.Op == jute.OpCloseSession
	q := pendingRequest{xid: h.Xid, op: h.Op,
		At: at, Op: h.Op.String(), In: 4 + f.size}
	q.read(dec)
	d.addPending(q)
	return true
}

// read extracts the request's path, watch flag and credentials. The rest of the message may be
// truncated.
func (q *pendingRequest) read(dec *jute.Decoder) {
	if q.op == jute.OpAuth {
		_ = q.auth.Decode(dec)
		q.auth.Auth = bytes.Clone(q.auth.Auth) // the next request overwrites the decoder's input
		return
	}
	f := dec.Describe(q.op)
	q.Path, q.Watch, q.Ephemeral, q.Sequential = f.Path, f.Watch, f.Ephemeral, f.Sequential
	q.Value = traffic.ValueOf(f.Data)
}

func (d *dialog) addPending(q pendingRequest) {
	if len(d.waiting) == maxPending {
		d.report(&d.waiting[0], -1)
		d.waiting = append(d.waiting[:0], d.waiting[1:]...)
	}
	d.waiting = append(d.waiting, q)
}

// decodeResponse decodes a response or watch event. It returns false if the message is invalid.
func (d *dialog) decodeResponse(f *frames, at time.Time) bool {
	dec := jute.NewDecoder(f.body())
	if len(d.waiting) > 0 && d.waiting[0].op == jute.OpCreateSession {
		return d.connected(f, dec, at)
	}
	var h jute.ReplyHeader
	if h.Decode(dec) != nil || h.Code > 0 || h.Code < -1000 {
		return false
	}
	if h.Xid == jute.XidEvent {
		var e jute.WatcherEvent
		if e.Decode(dec) == nil {
			d.callbacks.Event(&traffic.Event{For: 1, At: at, Path: e.Path, Client: d.client})
		}
		return true
	}
	for i := range d.waiting {
		q := &d.waiting[i]
		if q.xid != h.Xid {
			continue
		}
		q.Out = 4 + f.size
		if h.Code != jute.CodeOK && (q.op != jute.OpExists || h.Code != jute.CodeNoNode) {
			q.Error = h.Code.String()
		}
		d.recordIdentity(q)
		d.report(q, at.Sub(q.At))
		d.waiting = append(d.waiting[:i], d.waiting[i+1:]...)
		break // a response without a match belongs to a request from before the capture
	}
	return true
}

// connected decodes the server's response to a handshake.
func (d *dialog) connected(f *frames, dec *jute.Decoder, at time.Time) bool {
	var r jute.ConnectResponse
	if f.size > 64 || r.Decode(dec) != nil {
		return false
	}
	q := &d.waiting[0]
	d.session, q.Out = r.SessionID, 4+f.size
	if r.SessionID == 0 {
		q.Error = jute.CodeSessionExpired.String()
	}
	d.report(q, at.Sub(q.At))
	d.waiting = d.waiting[1:]
	return true
}

// recordIdentity stores the identity or tag from an auth request that the server accepted.
func (d *dialog) recordIdentity(q *pendingRequest) {
	if q.op != jute.OpAuth || q.Error != "" {
		return
	}
	id := tiers.Identity{Scheme: q.auth.Scheme, ID: string(q.auth.Auth)}
	switch id.Scheme {
	case "tag":
		d.tag = id.ID
		return
	case identity.Digest:
		id = identity.Login(id.ID)
	case identity.SASL, identity.X509:
	default:
		id.ID = "***" // the request's data may be a token
	}
	d.identity = cmp.Or(id.Name(), d.identity)
}

// report passes a request to Config.Request. took is negative if there was no response.
func (d *dialog) report(q *pendingRequest, took time.Duration) {
	q.For, q.Whole, q.Took, q.Client, q.Session = 1, true, took, d.client, d.session
	q.Identity, q.Tag = d.identity, d.tag
	d.callbacks.Request(&q.Request)
}

// end is called when a connection closes. It reports the requests that got no response, and whether
// the client left its session open.
func (d *dialog) end() {
	for i := range d.waiting {
		if q := &d.waiting[i]; q.op != jute.OpCloseSession && q.op != jute.OpPing {
			d.report(q, -1)
		}
	}
	d.waiting = nil
	if !d.hungUp.IsZero() && d.session != 0 && !d.closes {
		d.callbacks.Left(&traffic.Left{At: d.hungUp, Client: d.client, Tag: d.tag})
	}
}
