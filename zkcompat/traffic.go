package zkcompat

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// sample prepares the request's traffic record if Config.Traffic selects it for sampling. d is
// positioned at the request body.
func (s *slot) sample(d jute.Decoder) {
	c := s.conn
	weight, whole, wanted := c.srv.cfg.Traffic.Sample(uint32(c.session()))
	if !wanted {
		return
	}
	f := d.Describe(s.op)
	s.trafficRecord = &traffic.Request{
		For: weight, At: c.receivedAt, Op: s.op.String(), Path: f.Path, Watch: f.Watch,
		In:     4 + s.cost,
		Client: c.address(), Session: int64(c.session()), Whole: whole, Ephemeral: f.Ephemeral,
		Sequential: f.Sequential, Conditional: f.Conditional,
	}
	if whole {
		s.trafficRecord.Value = traffic.ValueOf(f.Data)
	}
	s.trafficRecord.Identity, s.trafficRecord.Tag = namesOf(c.out.caller)
	if s.ticket != nil {
		s.trafficRecord.Held = s.ticket.Held()
	}
}

// samplePaths adds the paths of a multi to the request's traffic record, if it has one.
func (s *slot) samplePaths(ops []jute.NodeOp) {
	if s.trafficRecord != nil {
		s.trafficRecord.Multi = multiPaths(ops)
	}
}

// reportTraffic completes the request's traffic record and sends it to Config.Traffic. out is the
// size of the reply in bytes.
func (s *slot) reportTraffic(out int) {
	r := s.trafficRecord
	r.Took, r.Out = s.took, out
	code := cmp.Or(s.outcome(), codeOf(s.err)) // the header of a failed multi has code OK
	if code != jute.CodeOK && (s.op != jute.OpExists || code != jute.CodeNoNode) {
		r.Error = code.String()
	}
	s.conn.srv.cfg.Traffic.Record(r)
}

// reportEvent reports a watch event to Config.Traffic, subject to sampling.
func (c *conn) reportEvent(path string) {
	if c.srv.cfg.Traffic == nil {
		return
	}
	if weight, _, _ := c.srv.cfg.Traffic.Sample(uint32(c.session())); weight > 0 {
		c.srv.cfg.Traffic.RecordEvent(&traffic.Event{For: weight, At: time.Now(), Path: path,
			Client: c.address()})
	}
}

// reportConnect reports a client's connect request and its outcome to Config.Traffic.
func (c *conn) reportConnect(q *jute.ConnectRequest, start time.Time, out int, err error) {
	if c.srv.cfg.Traffic == nil {
		return
	}
	r := &traffic.Request{At: c.receivedAt, Took: time.Since(c.receivedAt),
		Held: c.receivedAt.Sub(start),
		Op:   traffic.OpConnect, Whole: true,
		Client: c.address(), Session: int64(c.session()), In: connectSize, Out: out}
	r.For, _, _ = c.srv.cfg.Traffic.Sample(uint32(r.Session))
	if q.SessionID != 0 {
		r.Op = traffic.OpReconnect
	}
	if err != nil {
		r.Error = jute.CodeSessionExpired.String()
	}
	c.srv.cfg.Traffic.Record(r)
}

// connectSize is the length of a connect request, in bytes.
const connectSize = 49

// reportDisconnect notifies Config.Traffic if the client disconnected without closing its session.
func (c *conn) reportDisconnect() {
	cause := c.out.closeReason()
	if c.srv.cfg.Traffic == nil || !closedByClient(cause) {
		return
	}
	l := &traffic.Left{At: time.Now(), Client: c.address()}
	_, l.Tag = namesOf(c.Identities())
	c.srv.cfg.Traffic.RecordLeft(l)
}

// address returns the client's address.
func (c *conn) address() netip.AddrPort { return netip.AddrPortFrom(c.remote, c.port) }

// namesOf returns a caller's first authenticated identity, without secrets, and its tag. Either may
// be empty.
func namesOf(caller []tiers.Identity) (identity, tag string) {
	for _, id := range caller {
		if id.Scheme == "tag" {
			tag = id.ID
		} else if identity == "" { // keep the first identity
			identity = id.Name()
		}
	}
	return identity, tag
}
