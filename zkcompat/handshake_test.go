package zkcompat_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

// Clients depend on the exact length: old clients neither send nor expect the readOnly byte.
func TestConnectResponseLengthMatchesRequest(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	for _, c := range []struct {
		readOnly  bool
		sent, got int
	}{{false, 44, 36}, {true, 45, 37}} {
		conn := ts.dial()
		q := jute.ConnectRequest{ProtocolVersion: 7, Timeout: 4000, Password: make([]byte, 16),
			HasReadOnly: c.readOnly}
		b := q.Append(nil)
		if len(b) != c.sent {
			t.Fatalf("connect request length = %d, want %d", len(b), c.sent)
		}
		conn.writeFrame(b)
		got := conn.readFrame()
		var a jute.ConnectResponse
		if err := a.Decode(jute.NewDecoder(got)); err != nil || len(got) != c.got {
			t.Fatalf("connect response = %d bytes, %v; want %d bytes", len(got), err, c.got)
		}
		if a.ProtocolVersion != 0 || a.SessionID == 0 || a.Timeout != 4000 ||
			a.Password == [16]byte{} || a.ReadOnly {
			t.Errorf("connect response = %+v, want a new read-write session with a timeout of 4000 ms", a)
		}
	}
	for _, password := range [][]byte{nil, {}, []byte("any length at all, it is a new session")} {
		conn := ts.dial()
		q := jute.ConnectRequest{Timeout: 4000, Password: password}
		conn.writeFrame(q.Append(nil))
		if n := len(conn.readFrame()); n != 36 {
			t.Errorf("connect response length = %d, want 36", n)
		}
	}
	short := ts.dial()
	short.writeFrame(make([]byte, 20))
	short.expectClosed()
}

func TestResumeSessionRequiresPasswordAndLiveSession(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	first := ts.connect()
	e := create("/e", "")
	e.Flags = int32(tiers.Ephemeral)
	first.do(e, jute.CodeOK)

	wrongPassword := ts.dial()
	wrongPassword.handshake(jute.ConnectRequest{Timeout: 4000, SessionID: first.SessionID,
		Password: []byte("0123456789abcdef")})
	if wrongPassword.SessionID != 0 || wrongPassword.Timeout != 0 || wrongPassword.Password != [16]byte{} {
		t.Errorf("response to a wrong password = %+v, want an expired session",
			wrongPassword.ConnectResponse)
	}
	wrongPassword.expectClosed()
	first.do(get("/e", false), jute.CodeOK) // the failed attempt does not affect the owner

	second := ts.resume(first, 0)
	if second.SessionID != first.SessionID || second.Password != first.Password || second.Timeout != 30000 {
		t.Errorf("resumed session = %+v, want %+v", second.ConnectResponse, first.ConnectResponse)
	}
	first.expectClosed()
	if s := second.do(get("/e", false), jute.CodeOK); s.Buffer() == nil ||
		s.stat().EphemeralOwner != first.SessionID {
		t.Errorf("/e is not owned by the resumed session %#x", first.SessionID)
	}

	second.nc.Close() // without closing the session
	third := ts.resume(first, 0)
	third.do(get("/e", false), jute.CodeOK)
	third.expectReply(third.send(jute.OpCloseSession, nil), jute.CodeOK)
	third.expectClosed()
	afterClose := ts.resume(first, 0)
	if afterClose.SessionID != 0 || afterClose.Timeout != 0 {
		t.Errorf("response after closeSession = %+v, want an expired session", afterClose.ConnectResponse)
	}
	afterClose.expectClosed()
	ts.connect().do(get("/e", false), jute.CodeNoNode)
}

// If a client has seen a later zxid than the server, the handshake waits briefly for the server to
// catch up, and otherwise closes the connection without a response.
func TestHandshakeWaitsForClientZxid(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	first := ts.connect()
	z := first.do(create("/a", ""), jute.CodeOK).Zxid
	ahead := ts.dial()
	q := jute.ConnectRequest{Timeout: 4000, LastZxidSeen: z + 1, Password: make([]byte, 16)}
	ahead.writeFrame(q.Append(nil))
	first.do(create("/b", ""), jute.CodeOK)
	if n := len(ahead.readFrame()); n != 36 {
		t.Errorf("connect response length = %d, want 36", n)
	}
	far := ts.dial()
	q.LastZxidSeen = z + 1000
	far.writeFrame(q.Append(nil))
	far.expectClosed()
}

// Without a quorum the server cannot catch up, so it admits a read-write client immediately, for
// the routes that need no quorum.
func TestHandshakeWithoutQuorumDoesNotWaitForClientZxid(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Alone = func() bool { return true } })
	for readOnly, want := range map[bool]int{false: 37, true: 0} {
		c := ts.dial()
		q := jute.ConnectRequest{Timeout: 4000, LastZxidSeen: 1 << 40, Password: make([]byte, 16),
			HasReadOnly: true, ReadOnly: readOnly}
		c.writeFrame(q.Append(nil))
		if want == 0 {
			c.expectClosed() // a read-only client would see older state
		} else if n := len(c.readFrame()); n != want {
			t.Errorf("connect response length = %d, want %d", n, want)
		}
	}
}

// atLeastRecorder records the AtLeast field of the last ordered read.
type atLeastRecorder struct {
	tiers.Tier
	atLeast atomic.Int64
}

func (a *atLeastRecorder) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	a.atLeast.Store(int64(q.AtLeast))
	return a.Tier.Follow(ctx, q, after)
}

// A member without a quorum must not serve older state than the client has seen elsewhere.
func TestReadsWithoutQuorumRequireClientZxid(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	t.Cleanup(tier.Close)
	top := &atLeastRecorder{Tier: tier}
	ts := newTestServerWithTier(t, tier, top, func(c *testConfig) {
		c.Alone = func() bool { return true }
	})
	for _, seen := range []int64{0, 1 << 40} {
		c := ts.dial()
		c.writeFrame((&jute.ConnectRequest{
			Timeout: 4000, LastZxidSeen: seen, Password: make([]byte, 16),
		}).Append(nil))
		c.readFrame()
		c.do(get("/", false), jute.CodeOK)
		if got := top.atLeast.Load(); got != seen {
			t.Errorf("read has AtLeast %#x, want the client's zxid %#x", got, seen)
		}
	}
}

func TestUnreadyServerRejectsSessions(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t,
		func(c *testConfig) { c.Ready = func() error { return errors.New("no leader") } })
	c := ts.dial()
	q := jute.ConnectRequest{Timeout: 4000, Password: make([]byte, 16)}
	c.writeFrame(q.Append(nil))
	c.expectClosed()
	for word, want := range map[string]string{
		"ruok": "imok", "isro": "null",
		"srvr": "This ZooKeeper instance is not currently serving requests\n",
		"mntr": "This ZooKeeper instance is not currently serving requests\n",
	} {
		if got := ts.fourLetterWord(word); got != want {
			t.Errorf("%s = %q, want %q", word, got, want)
		}
	}
}

func TestSessionExpiryClosesConnection(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	ts.sessions.End(tiers.SessionID(c.SessionID))
	c.expectClosed()
}

func TestHandshakeTimeoutClosesIdleConnections(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.HandshakeTimeout = 10 * time.Millisecond })
	ts.dial().expectClosed()
	c := ts.dial()
	c.write([]byte("ru")) // an incomplete four-letter word
	c.expectClosed()
}

func TestMaxPerAddressRejectsExtraConnections(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.MaxPerAddress = 2 })
	a := ts.connect()
	ts.connect()
	ts.dial().expectClosed()
	if !strings.Contains(ts.log.String(), "raise the limit") {
		t.Errorf("log = %q, want advice to raise the limit", ts.log)
	}
	a.expectReply(a.send(jute.OpCloseSession, nil), jute.CodeOK)
	a.expectClosed()
	ts.waitFor("one connection remains", func() bool { return ts.server.Stats().Connections == 1 })
	ts.connect()
}

func TestMaxConnectionsRejectsExtraConnectionsAndLogsOnce(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.MaxConnections = 2 })
	a := ts.connect()
	ts.connect()
	for range 3 {
		ts.dial().expectClosed()
	}
	if n := strings.Count(ts.log.String(), "connection limit reached"); n != 1 ||
		ts.server.Stats().Refused != 3 {
		t.Errorf("refused %d connections, want 3 and one log line; log: %s",
			ts.server.Stats().Refused, ts.log)
	}
	a.expectReply(a.send(jute.OpCloseSession, nil), jute.CodeOK)
	a.expectClosed()
	ts.waitFor("one connection remains", func() bool { return ts.server.Stats().Connections == 1 })
	ts.connect()
}

func TestConnectionsTakeAndReturnSharedDescriptors(t *testing.T) {
	t.Parallel()
	const budget = 3
	shared := semaphore.NewWeighted(budget)
	ts := newTestServer(t, func(c *testConfig) {
		c.Descriptors = shared
	})
	shared.TryAcquire(1) // another listener's connection
	a, b := ts.connect(), ts.connect()
	ts.dial().expectClosed()
	if !strings.Contains(ts.log.String(), "other clients use the remaining file descriptors") {
		t.Errorf("log = %s, want the cause of the refusal", ts.log)
	}

	shared.Release(1)
	a.do(create("/big", strings.Repeat("x", 1_000_000)), jute.CodeOK)
	const reads = 50 // enough to need a second descriptor
	big := get("/big", false)
	b.write(bytes.Repeat(zkclient.Frames(zkclient.Request(9, big.Op, big.Append(nil))), reads))
	for range reads {
		b.expectReply(9, jute.CodeOK)
	}
	for _, c := range []*rawClient{a, b} {
		c.expectReply(c.send(jute.OpCloseSession, nil), jute.CodeOK)
		c.expectClosed()
	}
	ts.waitFor("all descriptors are returned", func() bool { return shared.TryAcquire(budget) })
}

// On an event loop, a client that does not read its replies needs a second file descriptor. Only a
// fraction of the connections may have one.
func TestExtraDescriptorsForSlowClientsAreLimited(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.MaxConnections = 2 })
	if !ts.server.HasEventLoops() {
		return // without event loops, each connection has one descriptor
	}
	a, b := ts.connect(), ts.connect()
	a.do(create("/big", strings.Repeat("x", 1_000_000)), jute.CodeOK)
	big := get("/big", false)
	for _, c := range []*rawClient{a, b} { // both stall, so the server closes one
		c.write(bytes.Repeat(zkclient.Frames(zkclient.Request(9, big.Op, big.Append(nil))), 50))
	}
	ts.waitFor("one connection remains", func() bool { return ts.server.Stats().Connections == 1 })
}

func TestInvalidFrameLengthClosesConnection(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	for _, n := range []int32{-1, 0, 7, 0x100000, 1 << 30} {
		c := ts.connect()
		h := jute.RequestHeader{Xid: 1, Op: jute.OpSetData}
		c.write(h.Append(jute.AppendInt(nil, n)))
		c.expectClosed()
	}
	c := ts.connect()
	q := create("/big", "")
	maxData := 0xfffff - 8 - len(q.Append(nil))
	q.Data = bytes.Repeat([]byte{'x'}, maxData)
	c.do(q, jute.CodeOK)
	if got := c.do(get("/big", false), jute.CodeOK).Buffer(); len(got) != maxData {
		t.Errorf("stored data length = %d, want %d", len(got), maxData)
	}
	after := ts.resume(c, 0)
	after.do(get("/big", false), jute.CodeOK)
	for _, n := range []int32{-1, 0x100000} {
		c := ts.dial()
		c.write(jute.AppendInt(nil, n))
		c.expectClosed()
	}
}

// A client that reconnects may send many watches in one request.
func TestSetWatchesMayExceedMaxFrame(t *testing.T) {
	t.Parallel()
	const znodes = 20_000
	ts := newTestServer(t, func(c *testConfig) { c.MaxFrame = 64 << 10 })
	c := ts.connect()
	q := jute.SetWatches{Data: []string{}, Exist: []string{}, Children: []string{}, Since: 1 << 40}
	for i := range znodes {
		q.Exist = append(q.Exist, fmt.Sprintf("/a-path-of-some-length-%020d", i))
	}
	x := c.send(jute.OpSetWatches, q.Append(nil, false))
	c.expectReply(x, jute.CodeOK)
	if _, _, watches := ts.tier.WatchStats(); watches != znodes {
		t.Errorf("registered watches = %d, want %d", watches, znodes)
	}
	x = c.sendOp(create(q.Exist[znodes-1], ""))
	c.expectEvent(created, q.Exist[znodes-1])
	c.expectReply(x, jute.CodeOK)

	c = ts.connect() // other requests have the normal limit
	h := jute.RequestHeader{Xid: 1, Op: jute.OpMulti}
	c.write(h.Append(jute.AppendInt(nil, 64<<10+1)))
	c.expectClosed()
	c = ts.connect() // setWatches has a larger limit
	h.Op = jute.OpSetWatches2
	c.write(h.Append(jute.AppendInt(nil, 64<<10*zkcompat.WatchesFactor+1)))
	c.expectClosed()
}

func TestHandshakeSentByteByByteSucceeds(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.dial()
	q := jute.ConnectRequest{Timeout: 4000, Password: make([]byte, 16)}
	body := q.Append(nil)
	whole := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	whole = append(whole, body...)
	for _, b := range whole {
		c.write([]byte{b})
	}
	if n := len(c.readFrame()); n != 36 {
		t.Errorf("connect response length = %d, want 36", n)
	}
}
