package zkcompat_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// newReadOnlyCapableServer serves a tree that can enter read-only mode, and a tree at /services
// that stays writable without a quorum.
func newReadOnlyCapableServer(t *testing.T, opts ...option) *testServer {
	contract := memtier.Full
	contract.MinorityWritable = false
	strong := memtier.New(memtier.Options{Contract: contract})
	t.Cleanup(strong.Close)
	eventual := memtier.New(memtier.Options{Contract: tiers.Contract{Tier: "loose", Ephemeral: true,
		MinorityWritable: true}, Mounts: []string{"/services"}})
	t.Cleanup(eventual.Close)
	r, err := tiers.NewRouter(strong, tiers.Route{Prefix: "/services", Tier: eventual})
	if err != nil {
		t.Fatal(err)
	}
	return newTestServerWithTier(t, strong, r,
		append(opts, func(c *testConfig) { c.ReadOnly = strong.ReadOnly })...)
}

// connectReadOnly opens a session as a client that accepts read-only mode.
func (ts *testServer) connectReadOnly() *rawClient {
	ts.t.Helper()
	c := ts.dial()
	c.handshake(jute.ConnectRequest{Timeout: 30000, HasReadOnly: true, ReadOnly: true})
	if c.SessionID == 0 {
		ts.t.Fatal("the handshake returned session ID 0, want a new session")
	}
	return c
}

// expectReadsServed checks the requests that succeed in read-only mode.
func (c *rawClient) expectReadsServed() {
	c.t.Helper()
	if data := c.do(get("/a", true), jute.CodeOK).Buffer(); string(data) != "1" {
		c.t.Errorf("getData(/a) = %q, want \"1\"", data)
	}
	c.do(exists("/none", true), jute.CodeNoNode)
	c.do(list("/", true), jute.CodeOK)
	c.do(jute.NodeOp{Op: jute.OpGetACL, Path: "/a"}, jute.CodeOK)
	c.expectReply(c.send(jute.OpMultiRead,
		jute.AppendMulti(nil, []jute.NodeOp{get("/a", false), list("/", false)})), jute.CodeOK)
	c.addWatch("/a", jute.AddPersistent)
	watches := jute.SetWatches{Data: []string{"/a"}, Exist: []string{"/none"},
		Children: []string{"/"}, Since: 1 << 40}
	c.sendWithXid(xidSetWatches, jute.OpSetWatches, watches.Append(nil, false))
	c.expectReply(xidSetWatches, jute.CodeOK)
	c.expectReply(c.send(jute.OpWhoAmI, nil), jute.CodeOK)
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	// Routes that need no quorum also accept writes.
	c.do(ephemeral("/services/e"), jute.CodeOK)
	c.do(set("/services/e", "2"), jute.CodeOK)
	c.expectReply(c.send(jute.OpSync, jute.AppendString(nil, "/services")), jute.CodeOK)
	c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, []jute.NodeOp{remove("/services/e")})),
		jute.CodeOK)
}

// expectWritesRejected checks the requests that fail with NotReadOnly in read-only mode.
func (c *rawClient) expectWritesRejected() {
	c.t.Helper()
	container, ttl := create("/c", ""), create("/t", "")
	container.Op, ttl.Op, ttl.Flags, ttl.TTL = jute.OpCreateContainer, jute.OpCreateTTL,
		int32(tiers.PersistentTTL), 1000
	create2 := create("/x", "")
	create2.Op = jute.OpCreate2
	for _, q := range []jute.NodeOp{
		create("/x", ""), create2, ephemeral("/x"), container, ttl, remove("/a"), set("/a", "2"),
		{Op: jute.OpSetACL, Path: "/a", ACL: openACL, Version: -1},
		{Op: jute.OpCheck, Path: "/a", Version: -1},
	} {
		c.do(q, jute.CodeNotReadOnly)
	}
	for _, path := range []string{"/", "/a", ""} {
		c.expectReply(c.send(jute.OpSync, jute.AppendString(nil, path)), jute.CodeNotReadOnly)
	}
	for _, ops := range [][]jute.NodeOp{nil, {create("/x", "")},
		{{Op: jute.OpCheck, Path: "/a", Version: -1}}, {create("/services/x", ""), create("/x", "")}} {
		c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, ops)), jute.CodeNotReadOnly)
	}
	c.expectReply(c.send(jute.OpReconfig,
		append(jute.AppendInt(jute.AppendInt(jute.AppendInt(nil, -1), -1), -1),
			make([]byte, 8)...)), jute.CodeNotReadOnly)
}

func TestReadOnlyClientReconnectsWhenModeChanges(t *testing.T) {
	t.Parallel()
	ts := newReadOnlyCapableServer(t)
	c := ts.connectReadOnly()
	if c.ReadOnly {
		t.Error("the handshake reported read-only mode, want read-write")
	}
	c.do(create("/a", "1"), jute.CodeOK)
	c.do(ephemeral("/services/mine"), jute.CodeOK)

	ts.tier.SetReadOnly(true)
	if got := ts.fourLetterWord("isro"); got != "ro" {
		t.Errorf("isro = %q, want ro", got)
	}
	c = ts.resumeReadOnly(c, true)
	c.expectReadsServed()
	c.expectWritesRejected()

	ts.tier.SetReadOnly(false)
	if got := ts.fourLetterWord("isro"); got != "rw" {
		t.Errorf("isro = %q, want rw", got)
	}
	c = ts.resumeReadOnly(c, false)
	if s := c.do(exists("/services/mine", false), jute.CodeOK).stat(); s.EphemeralOwner != c.SessionID {
		t.Errorf("ephemeral owner = %x, want %x", s.EphemeralOwner, c.SessionID)
	}
	c.do(set("/a", "2"), jute.CodeOK)
}

// resumeReadOnly waits for the server to close old, resumes its session as a client that accepts
// read-only mode, and checks the mode that the server reports.
func (ts *testServer) resumeReadOnly(old *rawClient, wantReadOnly bool) *rawClient {
	ts.t.Helper()
	old.expectClosed()
	c := ts.dial()
	c.handshake(jute.ConnectRequest{
		Timeout: 30000, SessionID: old.SessionID, Password: old.Password[:],
		HasReadOnly: true, ReadOnly: true,
	})
	if c.SessionID != old.SessionID || c.ReadOnly != wantReadOnly {
		ts.t.Fatalf("resumed session %x with read-only = %v, want %x and %v",
			c.SessionID, c.ReadOnly, old.SessionID, wantReadOnly)
	}
	return c
}

// The client keeps its session, and other clients stay connected.
func TestClientThatGotConnectionLossIsDisconnectedWhenQuorumReturns(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*rawClient){
		"read":  func(c *rawClient) { c.do(get("/", false), jute.CodeConnectionLoss) },
		"write": func(c *rawClient) { c.do(create("/a", ""), jute.CodeConnectionLoss) },
		"multiRead": func(c *rawClient) {
			c.expectReply(c.send(jute.OpMultiRead,
				jute.AppendMulti(nil, []jute.NodeOp{get("/", false)})), jute.CodeOK)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ts := newReadOnlyCapableServer(t, func(c *testConfig) { c.SendOnAfter = time.Hour })
			c, bystander := ts.connect(), ts.connect()
			ts.tier.SetReadOnly(true)
			fail(c)
			c.do(ephemeral("/services/e"), jute.CodeOK)
			ts.tier.SetReadOnly(false)
			c.expectClosed()
			bystander.do(get("/", false), jute.CodeOK)
			ts.resume(c, 0).do(get("/services/e", false), jute.CodeOK)
		})
	}
}

// The handshake reports read-only mode, but the session is a normal one.
func TestSessionOpenedInReadOnlyModeIsResumable(t *testing.T) {
	t.Parallel()
	ts := newReadOnlyCapableServer(t)
	ts.connect().do(create("/a", "1"), jute.CodeOK)
	ts.tier.SetReadOnly(true)
	c := ts.connectReadOnly()
	if !c.ReadOnly {
		t.Error("the handshake reported read-write mode, want read-only")
	}
	c.expectReadsServed()
	c.expectWritesRejected()
	c.nc.Close()
	ts.tier.SetReadOnly(false)
	again := ts.resume(c, 0)
	if again.SessionID != c.SessionID || again.ReadOnly {
		t.Errorf("resumed session = %+v, want the session of %+v in read-write mode",
			again.ConnectResponse, c.ConnectResponse)
	}
	again.do(ephemeral("/mine"), jute.CodeOK)
	again.expectReply(again.send(jute.OpCloseSession, nil), jute.CodeOK)
	ts.tier.SetReadOnly(true)
	leaving := ts.connectReadOnly()
	leaving.expectReply(leaving.send(jute.OpCloseSession, nil), jute.CodeOK)
	leaving.expectClosed()
}

// Clients that did not request read-only mode can use the routes that need no quorum, and get
// ConnectionLoss on the others.
func TestReadWriteClientsUseOnlyQuorumFreeRoutesInReadOnlyMode(t *testing.T) {
	t.Parallel()
	ts := newReadOnlyCapableServer(t)
	before := ts.connect()
	before.do(create("/a", "1"), jute.CodeOK)
	ts.tier.SetReadOnly(true)
	old := ts.dial()
	old.handshake(jute.ConnectRequest{Timeout: 30000}) // an old client omits the readOnly byte
	for _, c := range []*rawClient{before, ts.connect(), old} {
		if c.ReadOnly {
			t.Error("the handshake reported read-only mode, want read-write")
		}
		c.do(get("/a", false), jute.CodeConnectionLoss)
		c.do(set("/a", "2"), jute.CodeConnectionLoss)
		c.do(create("/services/x", ""), jute.CodeOK)
		c.do(remove("/services/x"), jute.CodeOK)
	}
}

// If every route needs a quorum, read-only mode disconnects read-write clients, as in ZooKeeper.
func TestMajorityOnlyDisconnectsReadWriteClients(t *testing.T) {
	ts := newReadOnlyCapableServer(t, func(c *testConfig) { c.MajorityOnly = func() bool { return true } })
	before, capable := ts.connect(), ts.connectReadOnly()
	before.do(create("/a", "1"), jute.CodeOK)
	ts.tier.SetReadOnly(true)
	before.sendWithXid(jute.XidPing, jute.OpPing, nil)
	before.expectClosed()
	late := ts.dial()
	q := jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16), HasReadOnly: true}
	late.writeFrame(q.Append(nil))
	late.expectClosed()
	ts.resumeReadOnly(capable, true).expectReadsServed()
	ts.tier.SetReadOnly(false)
	ts.resume(before, 0).do(set("/a", "2"), jute.CodeOK)
}

// readOnlyAttacher is a session table that cannot confirm that a session is alive, so it attaches
// only read-only clients.
type readOnlyAttacher struct{ *memtier.Sessions }

func (h readOnlyAttacher) Attach(context.Context, tiers.SessionID, []byte, time.Duration,
	func(error)) (tiers.Lease, error) {
	return tiers.Lease{}, &tiers.OpError{Op: "session", Err: tiers.ErrUnavailable}
}

func (h readOnlyAttacher) AttachReadOnly(ctx context.Context, id tiers.SessionID, password []byte,
	timeout time.Duration, disconnect func(error)) (tiers.Lease, error) {
	return h.Sessions.Attach(ctx, id, password, timeout, disconnect)
}

// Another member's session is served only if the server is in read-only mode and the client accepts
// that mode.
func TestForeignSessionAttachesOnlyInReadOnlyMode(t *testing.T) {
	ts := newReadOnlyCapableServer(t, func(c *testConfig) {
		c.Sessions = readOnlyAttacher{c.Sessions.(*memtier.Sessions)}
	})
	first := ts.connectReadOnly()
	first.do(create("/a", "1"), jute.CodeOK)
	for _, x := range []struct{ serverReadOnly, clientReadOnly, served bool }{{true, true, true},
		{false, true, false}, {true, false, false}} {
		ts.tier.SetReadOnly(x.serverReadOnly)
		c := ts.dial()
		q := jute.ConnectRequest{Timeout: 30000, SessionID: first.SessionID,
			Password: first.Password[:], HasReadOnly: true, ReadOnly: x.clientReadOnly}
		if !x.served {
			c.writeFrame(q.Append(nil))
			c.expectClosed()
			continue
		}
		c.handshake(q)
		if c.SessionID != first.SessionID || !c.ReadOnly {
			t.Errorf("connect response = %+v, want the original session in read-only mode",
				c.ConnectResponse)
		}
		c.expectReadsServed()
	}
}

// During a partition the server disconnects each read-write client once, so that it can find a
// member with a quorum. If the client returns, it stays connected.
func TestClientsAreDisconnectedOncePerPartition(t *testing.T) {
	ts := newReadOnlyCapableServer(t, func(c *testConfig) { c.SendOnAfter = 50 * time.Millisecond })
	for range 2 { // two partitions
		before, readOnly := ts.connect(), ts.connectReadOnly()
		ts.tier.SetReadOnly(true)
		readOnly = ts.resumeReadOnly(readOnly, true)
		before.expectClosed()
		returned := ts.resume(before, 0)
		returned.do(ephemeral("/services/back"), jute.CodeOK)
		// Once two new clients have been disconnected, a full scan has skipped the returned client.
		for range 2 {
			ts.connect().expectClosed()
		}
		if s := returned.do(exists("/services/back", false),
			jute.CodeOK).stat(); s.EphemeralOwner != before.SessionID {
			t.Errorf("ephemeral owner = %x, want %x", s.EphemeralOwner, before.SessionID)
		}
		readOnly.do(list("/", false), jute.CodeOK)
		returned.do(remove("/services/back"), jute.CodeOK)
		ts.tier.SetReadOnly(false)
		returned.do(list("/", false), jute.CodeOK)
	}
}

func TestQuarantinedMemberDisconnectsReadOnlyClient(t *testing.T) {
	ts := newReadOnlyCapableServer(t, func(c *testConfig) {
		c.SendOnAfter, c.Quarantined = 50*time.Millisecond, func() bool { return true }
	})
	ts.tier.SetReadOnly(true)
	c := ts.connectReadOnly()
	if c.ReadOnly {
		t.Fatal("the handshake granted read-only service, want an ordinary connection")
	}
	c.expectClosed()
}

// kazoo's watch recipes stay stale if the connection closes while they handle a response.
func TestGracefulCloseWaitsAfterLastReply(t *testing.T) {
	ts := newTestServer(t)
	c := ts.connect()
	sent := time.Now()
	c.do(list("/", true), jute.CodeOK)
	ts.server.DisconnectAll()
	c.expectClosed()
	if d := time.Since(sent); d < 90*time.Millisecond {
		t.Errorf("the connection closed %v after the request, want at least 90ms", d)
	}
}
