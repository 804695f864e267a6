package zkcompat_test

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// writeCounter is a listener that counts the writes to its connections.
type writeCounter struct {
	net.Listener
	writes atomic.Int64
}

func (l *writeCounter) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countedConn{nc, l}, nil
}

type countedConn struct {
	net.Conn
	counter *writeCounter
}

func (c countedConn) Write(p []byte) (int, error) {
	c.counter.writes.Add(1)
	return c.Conn.Write(p)
}

// expectFramesEndRecords reads n frames, and checks that no TLS record continues after a frame.
// Each Read of a TLS connection returns the data of one record.
func (c *rawClient) expectFramesEndRecords(n int) {
	c.t.Helper()
	record := make([]byte, 64<<10)
	for i := range n {
		var frame []byte
		for len(frame) < 4 || len(frame) < 4+int(binary.BigEndian.Uint32(frame)) {
			size, err := c.nc.Read(record)
			if err != nil {
				c.t.Fatalf("read frame %d of %d: %v", i, n, err)
			}
			frame = append(frame, record[:size]...)
		}
		if extra := len(frame) - 4 - int(binary.BigEndian.Uint32(frame)); extra > 0 {
			c.t.Fatalf("the record of frame %d has %d more bytes, want none", i, extra)
		}
	}
}

// sendTogether sends the requests in one TLS record.
func (c *rawClient) sendTogether(ops ...jute.NodeOp) {
	c.t.Helper()
	var bodies [][]byte
	for _, op := range ops {
		c.xid++
		h := jute.RequestHeader{Xid: c.xid, Op: op.Op}
		bodies = append(bodies, op.Append(h.Append(nil)))
	}
	c.write(zkclient.Frames(bodies...))
}

// kazoo reads the response to a four-letter word with one call.
func TestFourLetterWordFitsOneTLSRecord(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()))
	c := ts.dialTLS(&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"})
	c.write([]byte("mntr"))
	if _, err := c.nc.Read(make([]byte, 16<<10)); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	if rest, _ := io.ReadAll(c.nc); len(rest) > 0 {
		t.Errorf("mntr has %d bytes after its first record, want none", len(rest))
	}
}

func TestTLSRecordEndsWithEachFrame(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	counter := new(writeCounter)
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()),
		func(c *testConfig) { counter.Listener, c.TLS.Listen = c.TLS.Listen, counter })
	c := ts.dialTLS(&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}).openSession()
	c.do(create("/small", "x"), jute.CodeOK)
	c.do(create("/medium", strings.Repeat("x", 40_000)), jute.CodeOK)
	c.do(create("/large", strings.Repeat("x", 700_000)), jute.CodeOK) // sent without a copy

	c.sendTogether(get("/small", true), set("/small", "y"), get("/large", false),
		get("/small", false), get("/medium", false), get("/missing", false))
	c.expectFramesEndRecords(7) // with the event

	reads := make([]jute.NodeOp, 200)
	for i := range reads {
		reads[i] = get("/small", false)
	}
	// The number of batches depends on scheduling, so one well-batched pipeline suffices.
	ts.waitFor("a pipeline whose records share writes", func() bool {
		before := counter.writes.Load()
		c.sendTogether(reads...)
		c.expectFramesEndRecords(len(reads))
		return counter.writes.Load()-before < int64(len(reads)/4)
	})
}
