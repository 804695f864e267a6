package capture

import (
	"net/netip"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

// mostWaiting bounds the requests of a connection whose answers are awaited: a capture may have one
// direction alone.
const mostWaiting = 10_000

// dialog is what is known of a connection's client, and what it waits for.
type dialog struct {
	told     *Config
	client   netip.AddrPort
	known    bool // it speaks ZooKeeper's protocol
	counted  bool // in Stats
	session  int64
	identity string
	tag      string
	closes   bool       // it has asked for the end of its session
	hungUp   time.Time  // when the client ended the connection; zero: it did not
	waiting  []question // oldest first
}

// question is a request without an answer.
type question struct {
	traffic.Request
	xid  int32
	op   jute.Opcode
	auth jute.AuthRequest // of an auth
}

// connect reads the first message of a client. It returns false if that is not ZooKeeper's
// protocol.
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
	d.ask(question{Request: traffic.Request{At: at, Op: op, In: 4 + f.size}, op: jute.OpCreateSession})
	return true
}

// request reads any other message of a client. It returns false if it can't be one.
func (d *dialog) request(f *frames, at time.Time) bool {
	if !d.known && d.connect(f, at) { // the connection's very first packet is missing
		return true
	}
	var h jute.RequestHeader
	dec := jute.NewDecoder(f.body())
	if f.size < jute.RequestHeaderLen || h.Decode(dec) != nil ||
		!d.known && strings.HasPrefix(h.Op.String(), "opcode") {
		return false
	}
	d.known, d.closes = true, d.closes || h.Op == jute.OpCloseSession
	q := question{xid: h.Xid, op: h.Op, Request: traffic.Request{At: at, Op: h.Op.String(), In: 4 + f.size}}
	q.read(dec)
	d.ask(q)
	return true
}

// read finds path, watch and credentials. The record may be cut off behind them.
func (q *question) read(dec *jute.Decoder) {
	if q.op == jute.OpAuth {
		_ = q.auth.Decode(dec)
		return
	}
	f := dec.Describe(q.op)
	q.Path, q.Watch, q.Ephemeral, q.Sequential = f.Path, f.Watch, f.Ephemeral, f.Sequential
	q.Value = traffic.ValueOf(f.Data)
}

func (d *dialog) ask(q question) {
	if len(d.waiting) == mostWaiting {
		d.tell(&d.waiting[0], -1)
		d.waiting = append(d.waiting[:0], d.waiting[1:]...)
	}
	d.waiting = append(d.waiting, q)
}

// answer reads a message of the server. It returns false if it can't be one.
func (d *dialog) answer(f *frames, at time.Time) bool {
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
			d.told.Event(&traffic.Event{For: 1, At: at, Path: e.Path, Client: d.client})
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
		d.learn(q)
		d.tell(q, at.Sub(q.At))
		d.waiting = append(d.waiting[:i], d.waiting[i+1:]...)
		break // else the question came before the capture
	}
	return true
}

// connected reads the answer to a connect.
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
	d.tell(q, at.Sub(q.At))
	d.waiting = d.waiting[1:]
	return true
}

// learn notes who the client is, once the server has accepted it.
func (d *dialog) learn(q *question) {
	if q.op != jute.OpAuth || q.Error != "" {
		return
	}
	text := string(q.auth.Auth)
	if q.auth.Scheme == "digest" { // what follows is the password
		text, _, _ = strings.Cut(text, ":")
	}
	if q.auth.Scheme == "tag" {
		d.tag = text
		return
	}
	d.identity = q.auth.Scheme + ":" + text
}

// tell tells of a request. took is less than 0 if there was no answer.
func (d *dialog) tell(q *question, took time.Duration) {
	q.For, q.Whole, q.Took, q.Client, q.Session = 1, true, took, d.client, d.session
	q.Identity, q.Tag = d.identity, d.tag
	d.told.Request(&q.Request)
}

// end tells of the requests that got no answer, and of a session that the client has left open.
func (d *dialog) end() {
	for i := range d.waiting {
		if q := &d.waiting[i]; q.op != jute.OpCloseSession && q.op != jute.OpPing {
			d.tell(q, -1)
		}
	}
	d.waiting = nil
	if !d.hungUp.IsZero() && d.session != 0 && !d.closes {
		d.told.Left(&traffic.Left{At: d.hungUp, Client: d.client, Tag: d.tag})
	}
}
