package zkcompat_test

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// The fixed xids that ZooKeeper clients use for these requests.
const (
	xidAuth       = -4
	xidSetWatches = -8
)

// rawClient sends and receives single frames with zkclient, and fails the test on any error.
type rawClient struct {
	t   *testing.T
	nc  net.Conn
	xid int32
	jute.ConnectResponse

	pinged atomic.Bool // whether the test has sent a ping
	// replyTimeout, if set, limits each read and write separately. A test of many requests or
	// clients then fails only if the server stalls, and not if the machine is slow.
	replyTimeout time.Duration
}

// handshake sends a connect request and stores the response in c.
func (c *rawClient) handshake(q jute.ConnectRequest) {
	c.t.Helper()
	var err error
	if c.ConnectResponse, err = zkclient.Handshake(c.nc, q); err != nil {
		c.t.Fatalf("handshake: %v", err)
	}
}

// openSession opens a new session on the connection and returns c.
func (c *rawClient) openSession() *rawClient {
	c.t.Helper()
	c.handshake(jute.ConnectRequest{Timeout: 30000, HasReadOnly: true})
	if c.SessionID == 0 {
		c.t.Fatal("the handshake returned session ID 0, want a new session")
	}
	return c
}

func (c *rawClient) renewDeadline() {
	if c.replyTimeout > 0 {
		_ = c.nc.SetDeadline(time.Now().Add(c.replyTimeout)) // the next call reports a failure
	}
}

func (c *rawClient) write(b []byte) {
	c.t.Helper()
	c.renewDeadline()
	if _, err := c.nc.Write(b); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawClient) writeFrame(body []byte) {
	c.t.Helper()
	c.write(zkclient.Frames(body))
}

// send sends a request with the next xid and returns the xid.
func (c *rawClient) send(op jute.Opcode, record []byte) int32 {
	c.t.Helper()
	c.xid++
	c.sendWithXid(c.xid, op, record)
	return c.xid
}

func (c *rawClient) sendWithXid(xid int32, op jute.Opcode, record []byte) {
	c.t.Helper()
	if op == jute.OpPing {
		c.pinged.Store(true)
	}
	c.writeFrame(zkclient.Request(xid, op, record))
}

// sendOp sends a znode request and returns its xid.
func (c *rawClient) sendOp(q jute.NodeOp) int32 {
	c.t.Helper()
	return c.send(q.Op, q.Append(nil))
}

// readFrame returns the body of the next frame.
func (c *rawClient) readFrame() []byte {
	c.t.Helper()
	b, err := c.tryReadFrame()
	if err != nil {
		c.t.Fatalf("reading a frame: %v", err)
	}
	return b
}

func (c *rawClient) tryReadFrame() ([]byte, error) {
	c.renewDeadline()
	return zkclient.ReadFrame(c.nc)
}

func (c *rawClient) tryReadMessage() (jute.ReplyHeader, []byte, error) {
	c.renewDeadline()
	return zkclient.ReadMessage(c.nc)
}

// reply is a reply or a watch event. Its Decoder is positioned after the header.
type reply struct {
	jute.ReplyHeader
	*jute.Decoder
}

func (c *rawClient) recv() reply {
	c.t.Helper()
	h, record, err := c.tryReadMessage()
	if err != nil {
		c.t.Fatalf("reading a reply: %v", err)
	}
	r := reply{h, jute.NewDecoder(record)}
	if r.Code != jute.CodeOK && r.Decoder.Len() != 0 {
		c.t.Errorf("a reply with code %d has %d bytes after the header, want 0", r.Code, r.Decoder.Len())
	}
	return r
}

// recvFor reads the next reply and checks only its xid.
func (c *rawClient) recvFor(xid int32) reply {
	c.t.Helper()
	r := c.recv()
	if r.Xid != xid {
		c.t.Fatalf("reply xid = %d, want %d", r.Xid, xid)
	}
	return r
}

// expectReply reads the next reply and checks its xid and code. The server sends keepalives during
// a slow request. They are skipped unless they could be replies to the test's own pings.
func (c *rawClient) expectReply(xid int32, code jute.Code) reply {
	c.t.Helper()
	r := c.recv()
	for r.Xid == jute.XidPing && xid != jute.XidPing && !c.pinged.Load() {
		r = c.recv()
	}
	if r.Xid != xid || r.Code != code {
		c.t.Fatalf("reply = xid %d, code %d; want xid %d, code %d", r.Xid, r.Code, xid, code)
	}
	return r
}

// expectEvent checks that the next frame is the given watch event.
func (c *rawClient) expectEvent(kind tiers.EventType, path string) reply {
	c.t.Helper()
	r := c.expectReply(jute.XidEvent, jute.CodeOK)
	var e jute.WatcherEvent
	if err := e.Decode(r.Decoder); err != nil {
		c.t.Fatal(err)
	}
	if e.Type != int32(kind) || e.Path != path || e.State != jute.SyncConnected {
		c.t.Fatalf("event = %v of %s in state %d, want %v of %s", tiers.EventType(e.Type), e.Path,
			e.State, kind, path)
	}
	return r
}

// expectClosed checks that the server closes the connection without sending another frame.
func (c *rawClient) expectClosed() {
	c.t.Helper()
	b, err := c.tryReadFrame()
	var timeout net.Error
	if err == nil || errors.As(err, &timeout) && timeout.Timeout() {
		c.t.Fatalf("read = %d bytes, %v; want the connection closed", len(b), err)
	}
}

func (r reply) stat() jute.Stat {
	var s jute.Stat
	_ = s.Decode(r.Decoder) // callers check the fields
	return s
}

var openACL = []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}

func create(path, data string) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpCreate, Path: path, Data: []byte(data), ACL: openACL}
}

func set(path, data string) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpSetData, Path: path, Data: []byte(data), Version: -1}
}

func get(path string, watch bool) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: watch}
}

func ephemeral(path string) jute.NodeOp {
	q := create(path, "")
	q.Flags = int32(tiers.Ephemeral)
	return q
}

func exists(path string, watch bool) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpExists, Path: path, Watch: watch}
}

func list(path string, watch bool) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpGetChildren, Path: path, Watch: watch}
}

func remove(path string) jute.NodeOp { return jute.NodeOp{Op: jute.OpDelete, Path: path, Version: -1} }

// do sends a znode request and checks the code of its reply.
func (c *rawClient) do(q jute.NodeOp, code jute.Code) reply {
	c.t.Helper()
	return c.expectReply(c.sendOp(q), code)
}
