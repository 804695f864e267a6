package zkcompat_test

import (
	"crypto/tls"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// lastRead is a traffic.Sink that keeps the latest getData request.
type lastRead struct {
	request atomic.Pointer[traffic.Request]
}

func (*lastRead) Sample(uint32) (weight int, whole, wanted bool) { return 1, false, true }
func (*lastRead) RecordEvent(*traffic.Event)                     {}
func (*lastRead) RecordLeft(*traffic.Left)                       {}

func (l *lastRead) Record(r *traffic.Request) {
	if r.Op == jute.OpGetData.String() {
		l.request.Store(new(*r))
	}
}

func TestTrafficRecordOverTLSHasArrivalTimeAndClientPort(t *testing.T) {
	t.Parallel()
	ca, sink := newAuthority(t, "ca"), new(lastRead)
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()),
		func(c *zkcompat.Config) { c.Traffic = sink })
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
