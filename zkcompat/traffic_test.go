package zkcompat_test

import (
	"crypto/tls"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

// lastRequest is a traffic.Sink that keeps the latest request with one opcode.
type lastRequest struct {
	op      jute.Opcode
	request atomic.Pointer[traffic.Request]
}

func (*lastRequest) Sample(uint32) (weight int, whole, wanted bool) { return 1, false, true }
func (*lastRequest) RecordEvent(*traffic.Event)                     {}
func (*lastRequest) RecordLeft(*traffic.Left)                       {}

func (l *lastRequest) Record(r *traffic.Request) {
	if r.Op == l.op.String() {
		l.request.Store(new(*r))
	}
}

func TestTrafficRecordOverTLSHasArrivalTimeAndClientPort(t *testing.T) {
	t.Parallel()
	ca, sink := newAuthority(t, "ca"), &lastRequest{op: jute.OpGetData}
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()),
		func(c *testConfig) { c.Traffic = sink })
	c := ts.dialTLS(&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}).openSession()
	for range 5 {
		sent := time.Now()
		c.do(get("/missing", false), jute.CodeNoNode)
		ts.waitFor("the request's record", func() bool { return sink.request.Load() != nil })
		r := sink.request.Swap(nil)
		if r.At.Before(sent) {
			t.Errorf("At is %v before the client sent the request", sent.Sub(r.At))
		}
		if want := c.nc.LocalAddr().String(); r.Client.String() != want {
			t.Errorf("Client = %v, want %s", r.Client, want)
		}
	}
}

func TestTrafficRecordOfFailedMultiHasError(t *testing.T) {
	t.Parallel()
	sink := &lastRequest{op: jute.OpMulti}
	ts := newTestServer(t, func(c *testConfig) { c.Traffic = sink })
	ts.connect().multi(create("/a", ""), remove("/missing"))
	ts.waitFor("the request's record", func() bool { return sink.request.Load() != nil })
	if got := sink.request.Load().Error; got != "NoNode" {
		t.Errorf("Error = %q, want NoNode", got)
	}
}
