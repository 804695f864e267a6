package zkcompat_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

const (
	created  = tiers.NodeCreated
	deleted  = tiers.NodeDeleted
	changed  = tiers.NodeDataChanged
	children = tiers.NodeChildrenChanged
)

func (c *rawClient) addWatch(path string, mode int32) {
	c.t.Helper()
	r := c.expectReply(c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, path), mode)),
		jute.CodeOK)
	if r.Int() != 0 || r.Err() != nil || r.Decoder.Len() != 0 {
		c.t.Errorf("addWatch reply: decode error %v, %d extra bytes; want only a zero error code",
			r.Err(), r.Decoder.Len())
	}
}

// expectNoEvent checks that no event is pending. An event would precede the reply to a read.
func (c *rawClient) expectNoEvent() {
	c.t.Helper()
	c.do(exists("/", false), jute.CodeOK)
}

func TestEventPrecedesReplyToTriggeringWrite(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	z := c.do(exists("/a", true), jute.CodeNoNode).Zxid
	x := c.sendOp(create("/a", "1"))
	if r := c.expectEvent(created, "/a"); r.Zxid <= z {
		t.Errorf("event zxid = %d, want more than the earlier read's %d", r.Zxid, z)
	}
	c.expectReply(x, jute.CodeOK)
	c.do(get("/a", true), jute.CodeOK)
	c.do(list("/a", true), jute.CodeOK)
	c.do(list("/", true), jute.CodeOK)
	x = c.sendOp(remove("/a"))
	c.expectEvent(deleted, "/a") // one event for both watches
	c.expectEvent(children, "/")
	c.expectReply(x, jute.CodeOK)
	c.expectNoEvent()
}

// The reply that sets a watch precedes the watch's event, which precedes the write's reply.
func TestPipelinedWatchReplyPrecedesItsEvent(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	release := ts.tier.Hold()
	first := c.sendOp(get("/a", true))
	kids := c.sendOp(list("/a", true))
	write := c.sendOp(set("/a", "1"))
	again := c.sendOp(get("/a", true))
	child := c.sendOp(create("/a/b", ""))
	end := c.sendOp(remove("/a/b"))
	release()
	c.expectReply(first, jute.CodeOK)
	c.expectReply(kids, jute.CodeOK)
	c.expectEvent(changed, "/a")
	c.expectReply(write, jute.CodeOK)
	if got := string(c.expectReply(again, jute.CodeOK).Buffer()); got != "1" {
		t.Errorf("getData after the write = %q, want \"1\"", got)
	}
	c.expectEvent(children, "/a")
	c.expectReply(child, jute.CodeOK)
	c.expectReply(end, jute.CodeOK)
	c.expectNoEvent()
}

// An event for another client's write is delivered even if an earlier request is pending.
func TestEventDoesNotWaitForReplies(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(get("/a", true), jute.CodeOK)
	release := ts.tier.Hold()
	x := c.sendOp(get("/", false))
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK) // the server has now received the read
	release()
	ts.connect().do(set("/a", "1"), jute.CodeOK)
	r := c.recv()
	if r.Xid == x {
		c.expectEvent(changed, "/a")
	} else if r.Xid != jute.XidEvent {
		t.Errorf("first frame = %+v, want the event or the reply to the read", r.ReplyHeader)
	}
}

func TestOnlyExistsSetsWatchOnMissingZnode(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(get("/a", true), jute.CodeNoNode)
	c.do(list("/a", true), jute.CodeNoNode)
	c.do(create("/a", ""), jute.CodeOK)
	c.expectNoEvent()
	c.do(exists("/b", true), jute.CodeNoNode)
	x := c.sendOp(create("/b", ""))
	c.expectEvent(created, "/b")
	c.expectReply(x, jute.CodeOK)
	c.do(set("/b", ""), jute.CodeOK) // the watch has already fired
	c.expectNoEvent()
}

func TestPersistentWatchesFireRepeatedly(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	other := ts.connect()
	c.addWatch("/a", jute.AddPersistent)
	c.addWatch("/a/deep", jute.AddRecursive)
	c.addWatch("/a/deep", jute.AddRecursive) // a duplicate has no effect
	other.do(create("/a", ""), jute.CodeOK)
	c.expectEvent(created, "/a")
	c.do(get("/a", true), jute.CodeOK) // an additional one-shot watch causes no second event
	for range 3 {
		other.do(set("/a", ""), jute.CodeOK)
		c.expectEvent(changed, "/a")
	}
	other.do(create("/a/deep", ""), jute.CodeOK)
	c.expectEvent(created, "/a/deep")
	c.expectEvent(children, "/a")
	other.do(create("/a/deep/x", ""), jute.CodeOK)
	c.expectEvent(created, "/a/deep/x") // a recursive watch gets no NodeChildrenChanged
	other.do(remove("/a/deep/x"), jute.CodeOK)
	c.expectEvent(deleted, "/a/deep/x")
	other.do(remove("/a/deep"), jute.CodeOK)
	c.expectEvent(deleted, "/a/deep")
	c.expectEvent(children, "/a")
	other.do(create("/a/deep", ""), jute.CodeOK)
	c.expectEvent(created, "/a/deep") // the watch survives the deletion
	c.expectEvent(children, "/a")
	other.do(create("/a/deeper", ""), jute.CodeOK)
	c.expectEvent(children, "/a")
	c.expectNoEvent()
}

func TestWatchesAreCheckedAndRemovedByType(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(get("/a", true), jute.CodeOK)
	c.do(list("/a", true), jute.CodeOK)
	c.addWatch("/a", jute.AddPersistent)
	c.addWatch("/a", jute.AddRecursive)
	c.addWatch("/", jute.AddRecursive)
	expectCode := func(op jute.Opcode, path string, kind int32, code jute.Code) {
		t.Helper()
		r := c.recvFor(c.send(op, jute.AppendInt(jute.AppendString(nil, path), kind)))
		if r.Code != code || r.Decoder.Len() != 0 {
			t.Errorf("%v(%q, type %d) = code %d, want %d and no record", op, path, kind, r.Code, code)
		}
	}
	for kind := int32(1); kind <= 5; kind++ {
		expectCode(jute.OpCheckWatches, "/a", kind, 0)
		expectCode(jute.OpCheckWatches, "/b", kind, jute.CodeNoWatcher)
		expectCode(jute.OpRemoveWatches, "/b", kind, jute.CodeNoWatcher)
	}
	for _, kind := range []int32{1, 2, 4} {
		expectCode(jute.OpRemoveWatches, "/a", kind, 0)
		expectCode(jute.OpCheckWatches, "/a", kind, jute.CodeNoWatcher)
		expectCode(jute.OpCheckWatches, "/a", 3, 0)
	}
	expectCode(jute.OpRemoveWatches, "", 3, 0) // the empty path means only the root
	expectCode(jute.OpCheckWatches, "/", 3, jute.CodeNoWatcher)
	x := c.sendOp(set("/a", ""))
	c.expectEvent(changed, "/a")
	c.expectReply(x, jute.CodeOK)
	expectCode(jute.OpRemoveWatches, "/a", 3, 0)
	expectCode(jute.OpCheckWatches, "/a", 3, jute.CodeNoWatcher)
	c.do(set("/a", ""), jute.CodeOK)
	c.expectNoEvent()
}

// Missed events precede the setWatches reply.
func TestSetWatchesReportsMissedEventsAndRestoresWatches(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for _, p := range []string{"/data", "/same", "/gone", "/kids", "/kids/same", "/kids/gone"} {
		c.do(create(p, ""), jute.CodeOK)
	}
	since := c.do(create("/twice", ""), jute.CodeOK).Zxid
	c.do(set("/data", ""), jute.CodeOK)
	c.do(remove("/gone"), jute.CodeOK)
	c.do(remove("/twice"), jute.CodeOK)
	c.do(create("/twice", ""), jute.CodeOK)
	c.do(remove("/kids/gone"), jute.CodeOK)
	c.do(create("/new", ""), jute.CodeOK)
	now := c.currentZxid()

	for _, useSetWatches2 := range []bool{false, true} {
		c = ts.resume(c, now)
		q := jute.SetWatches{
			Since:    since,
			Data:     []string{"/data", "/same", "/gone", "/twice"},
			Exist:    []string{"/new", "/missing"},
			Children: []string{"/kids", "/kids/same", "/kids/gone"},
		}
		op := jute.OpSetWatches
		if useSetWatches2 {
			op = jute.OpSetWatches2
			q.Persistent, q.Recursive = []string{"/kids"}, []string{"/new"}
		}
		c.sendWithXid(xidSetWatches, op, q.Append(nil, useSetWatches2))
		for _, e := range []struct {
			kind tiers.EventType
			path string
		}{{changed, "/data"}, {deleted, "/gone"}, {changed, "/twice"}, {created, "/new"},
			{children, "/kids"}, {deleted, "/kids/gone"}} {
			if r := c.expectEvent(e.kind, e.path); r.Zxid != -1 {
				t.Errorf("zxid of the missed event for %s = %d, want -1", e.path, r.Zxid)
			}
		}
		c.expectReply(xidSetWatches, jute.CodeOK)

		x := c.sendOp(set("/same", ""))
		c.expectEvent(changed, "/same")
		c.expectReply(x, jute.CodeOK)
		x = c.sendOp(create("/missing", ""))
		c.expectEvent(created, "/missing")
		c.expectReply(x, jute.CodeOK)
		x = c.sendOp(create("/kids/same/x", ""))
		c.expectEvent(children, "/kids/same")
		c.expectReply(x, jute.CodeOK)
		x = c.sendOp(set("/new", ""))
		if useSetWatches2 {
			c.expectEvent(changed, "/new")
		}
		c.expectReply(x, jute.CodeOK)
		x = c.sendOp(create("/kids/x", ""))
		if useSetWatches2 {
			c.expectEvent(children, "/kids")
		}
		c.expectReply(x, jute.CodeOK)
		c.expectNoEvent()

		// Restore the initial state for the second round.
		since = c.currentZxid()
		for _, p := range []string{"/missing", "/kids/same/x", "/kids/x"} {
			c.sendOp(remove(p))
		}
		c.sendOp(set("/data", ""))
		c.sendOp(remove("/twice"))
		last := c.sendOp(create("/twice", ""))
		for r := c.recv(); r.Xid != last; r = c.recv() {
			if r.Code != 0 {
				t.Fatalf("cleanup request %d failed with code %d", r.Xid, r.Code)
			}
		}
		now = c.currentZxid()
		if !useSetWatches2 {
			since = c.recreate("/kids/same")
			c.do(set("/data", ""), jute.CodeOK)
			c.do(remove("/twice"), jute.CodeOK)
			c.do(create("/twice", ""), jute.CodeOK)
			c.do(create("/kids/y", ""), jute.CodeOK)
			now = c.currentZxid()
		}
	}
	c = ts.resume(c, 0)
	empty := jute.SetWatches{Data: []string{}, Exist: []string{}, Children: []string{}}
	c.expectReply(c.send(jute.OpSetWatches, empty.Append(nil, false)), jute.CodeOK)
}

// currentZxid returns the connection's zxid, and checks that no event is pending.
func (c *rawClient) currentZxid() int64 {
	c.t.Helper()
	return c.do(exists("/", false), jute.CodeOK).Zxid
}

func (c *rawClient) recreate(path string) int64 {
	c.t.Helper()
	c.do(remove(path), jute.CodeOK)
	return c.do(create(path, ""), jute.CodeOK).Zxid
}

// The reply does not advance the client's zxid, so the next setWatches reports the missed events.
func TestSetWatchesOnUnavailableTierForcesReconnectAfterRecovery(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	seen := c.do(create("/a", ""), jute.CodeOK).Zxid
	ts.connect().do(set("/a", "missed"), jute.CodeOK)
	c = ts.resume(c, seen)
	ts.tier.SetUnavailable(tiers.ErrUnavailable)
	q := jute.SetWatches{
		Since: seen, Data: []string{"/a"}, Exist: []string{"/b"}, Children: []string{"/a"},
	}
	c.sendWithXid(xidSetWatches, jute.OpSetWatches, q.Append(nil, false))
	if got := c.expectReply(xidSetWatches, jute.CodeOK).Zxid; got != seen {
		t.Errorf("setWatches reported zxid %d, want the client's zxid %d", got, seen)
	}
	ts.tier.SetUnavailable(nil)
	c.expectClosed()

	c = ts.resume(c, seen)
	c.sendWithXid(xidSetWatches, jute.OpSetWatches, q.Append(nil, false))
	c.expectEvent(changed, "/a")
	c.expectReply(xidSetWatches, jute.CodeOK)
}

func TestWatchesDoNotSurviveReconnect(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(get("/a", true), jute.CodeOK)
	c = ts.resume(c, 0)
	c.do(set("/a", ""), jute.CodeOK)
	c.expectNoEvent()
}

func TestEventsRequireReadPermission(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c, bob := ts.connect(), ts.connect()
	bob.addDigestAuth("bob:pw")
	secret := create("/s", "")
	secret.ACL = []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "auth", Valid: true}}}
	c.addWatch("/s", jute.AddPersistent)
	bob.addWatch("/s", jute.AddPersistent)
	x := bob.sendOp(secret)
	bob.expectEvent(created, "/s")
	bob.expectReply(x, jute.CodeOK)
	x = bob.sendOp(set("/s", ""))
	bob.expectEvent(changed, "/s")
	bob.expectReply(x, jute.CodeOK)
	c.expectNoEvent()
	c.do(get("/s", true), jute.CodeNoAuth)
	c.do(exists("/s", true), jute.CodeNoAuth)
	c.addDigestAuth("bob:pw")
	x = bob.sendOp(set("/s", ""))
	bob.expectEvent(changed, "/s")
	bob.expectReply(x, jute.CodeOK)
	c.expectEvent(changed, "/s")
	c.expectNoEvent()
}

func (c *rawClient) addDigestAuth(credential string) {
	c.t.Helper()
	q := jute.AuthRequest{Scheme: "digest", Auth: []byte(credential)}
	c.sendWithXid(xidAuth, jute.OpAuth, q.Append(nil))
	c.expectReply(xidAuth, jute.CodeOK)
}

func TestSetWatchesSkipsOnlyTooDeepWatch(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c, other := ts.connect(), ts.connect()
	deep := strings.Repeat("/d", tiers.MaxDepth+1)
	c.sendWithXid(1, jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, deep), jute.AddRecursive))
	if got := c.recv().Code; got != jute.CodeBadArguments {
		t.Errorf("addWatch = %v, want BadArguments", got)
	}

	q := jute.SetWatches{
		Exist: []string{"/a"}, Recursive: []string{deep, "/b"},
		Data: []string{}, Children: []string{}, Persistent: []string{},
	}
	c.sendWithXid(xidSetWatches, jute.OpSetWatches2, q.Append(nil, true))
	if got := c.recv().Code; got != jute.CodeOK {
		t.Fatalf("setWatches = %v, want OK", got)
	}
	for _, path := range []string{"/a", "/b"} {
		other.do(create(path, ""), jute.CodeOK)
		c.expectEvent(created, path)
	}
}
