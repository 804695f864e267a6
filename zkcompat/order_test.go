package zkcompat_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Each pipelined read also returns the write before it.
func TestPipelinedRequestsAreAnsweredInOrder(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{false, true} {
		ts := newTestServer(t)
		c := ts.connect()
		c.do(create("/a", ""), jute.CodeOK)
		release := func() {}
		if held {
			release = ts.tier.Hold()
		}
		var want []int32
		for i := range 100 {
			want = append(want, c.sendOp(set("/a", fmt.Sprint(i))), c.sendOp(get("/a", false)))
			c.sendWithXid(jute.XidPing, jute.OpPing, nil)
		}
		for range 100 { // pings get replies even while earlier requests are pending
			if held {
				c.expectReply(jute.XidPing, jute.CodeOK)
			}
		}
		release()
		var zxid int64
		for i, pings := 0, 0; i < len(want); {
			r := c.recv()
			if r.Xid == jute.XidPing {
				pings++
				continue
			}
			if r.Xid != want[i] || r.Code != 0 || r.Zxid < zxid {
				t.Fatalf("reply %d = %+v, want xid %d and a zxid of at least %d", i, r.ReplyHeader,
					want[i], zxid)
			}
			zxid = r.Zxid
			if i%2 == 1 {
				if got := string(r.Buffer()); got != fmt.Sprint(i/2) {
					t.Fatalf("getData after a write = %q, want %d", got, i/2)
				}
			}
			i++
		}
	}
}

func TestReplyEchoesXidExceptForPing(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for _, xid := range []int32{0, 5, 5, -77, -1, -2, 1<<31 - 1} {
		get := get("/", false)
		c.sendWithXid(xid, jute.OpGetData, get.Append(nil))
		c.expectReply(xid, jute.CodeOK)
	}
	c.sendWithXid(55, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	auth := jute.AuthRequest{Scheme: "digest", Auth: []byte("bob:pw")}
	for _, xid := range []int32{-4, 77} {
		c.sendWithXid(xid, jute.OpAuth, auth.Append(nil))
		if r := c.expectReply(xid, jute.CodeOK); r.Zxid != 0 || r.Decoder.Len() != 0 {
			t.Errorf("auth reply = %+v, want zxid 0 and no record", r)
		}
	}
}

func TestUnknownOpcodeClosesConnection(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	for _, op := range []jute.Opcode{0, -1, 10, 99, 108, 1000} {
		c := ts.connect()
		a := c.sendOp(create(fmt.Sprintf("/before%d", op), ""))
		x := c.send(op, []byte("whatever"))
		c.sendOp(create(fmt.Sprintf("/after%d", op), ""))
		c.expectReply(a, jute.CodeOK)
		if r := c.expectReply(x, jute.CodeUnimplemented); r.Zxid != -1 {
			t.Errorf("opcode %d: zxid = %d, want -1", op, r.Zxid)
		}
		c.expectClosed()
		again := ts.resume(c, 0)
		again.do(get(fmt.Sprintf("/before%d", op), false), jute.CodeOK)
		again.do(get(fmt.Sprintf("/after%d", op), false), jute.CodeNoNode)
	}
	if !strings.Contains(ts.log.String(), "opcode 108") {
		t.Errorf("log = %q, want it to name opcode 108", ts.log)
	}
}

func TestMalformedRecordFailsOnlyItsRequest(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	null := jute.AppendInt(nil, -1)
	for name, q := range map[string]struct {
		op     jute.Opcode
		record []byte
	}{
		"truncated create":        {jute.OpCreate, jute.AppendString(nil, "/x")},
		"truncated exists":        {jute.OpExists, jute.AppendString(nil, "/x")},
		"truncated multi":         {jute.OpMulti, []byte{0, 0}},
		"truncated setWatches":    {jute.OpSetWatches, nil},
		"null lists":              {jute.OpSetWatches, bytes.Repeat([]byte{255}, 20)},
		"null setWatches2 list":   {jute.OpSetWatches2, append(make([]byte, 20), 255, 255, 255, 255)},
		"negative length":         {jute.OpGetData, jute.AppendInt(nil, -2)},
		"huge length":             {jute.OpGetData, jute.AppendInt(nil, 1<<30)},
		"null path":               {jute.OpGetData, append(null, 0)},
		"null path of addWatch":   {jute.OpAddWatch, append(null, 0, 0, 0, 0)},
		"invalid addWatch mode":   {jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/"), 2)},
		"bad checkWatches type":   {jute.OpCheckWatches, jute.AppendInt(jute.AppendString(nil, "/"), 6)},
		"bad removeWatches type":  {jute.OpRemoveWatches, jute.AppendInt(jute.AppendString(nil, "/"), 0)},
		"null descendants path":   {jute.OpGetAllChildrenNumber, null},
		"truncated getEphemerals": {jute.OpGetEphemerals, []byte{0, 0}},
		"createSession":           {jute.OpCreateSession, nil},
		"null id in an ACL": {jute.OpSetACL,
			append(jute.AppendString(jute.AppendInt(jute.AppendInt(jute.AppendString(nil, "/"), 1),
				31), "world"), 255, 255, 255, 255, 0, 0, 0, 0)},
		"a read in a multi": {jute.OpMulti,
			jute.AppendMulti(nil, []jute.NodeOp{set("/", ""), get("/", false)})},
		"setACL in a multi": {jute.OpMulti,
			jute.AppendMulti(nil, []jute.NodeOp{{Op: jute.OpSetACL, Path: "/"}})},
		"exists in a multiRead": {jute.OpMultiRead,
			jute.AppendMulti(nil, []jute.NodeOp{{Op: jute.OpExists, Path: "/"}})},
		"a write in a multiRead": {jute.OpMultiRead, jute.AppendMulti(nil, []jute.NodeOp{set("/", "")})},
	} {
		if r := c.recvFor(c.send(q.op, q.record)); r.Code != jute.CodeMarshallingError {
			t.Errorf("%s: code = %d, want MarshallingError", name, r.Code)
		}
	}
	c.do(get("/", false), jute.CodeOK)
	q := get("/", false)
	c.expectReply(c.send(q.Op, append(q.Append(nil), "what follows the record is ignored"...)), jute.CodeOK)
}

// Requests after closeSession are not executed, and nothing follows its reply.
func TestCloseSessionIsLastRequestExecuted(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	watcher := ts.connect()
	for _, p := range []string{"/e1", "/e2"} {
		q := create(p, "")
		q.Flags = int32(tiers.Ephemeral)
		c.do(q, jute.CodeOK)
		watcher.do(get(p, true), jute.CodeOK)
	}
	release := ts.tier.Hold()
	before := c.sendOp(create("/before", ""))
	x := c.send(jute.OpCloseSession, nil)
	c.sendOp(create("/after", ""))
	release()
	c.expectReply(before, jute.CodeOK)
	z := c.expectReply(x, jute.CodeOK).Zxid
	c.expectClosed()
	a, b := watcher.expectEvent(tiers.NodeDeleted, "/e1"), watcher.expectEvent(tiers.NodeDeleted, "/e2")
	if a.Zxid != b.Zxid || a.Zxid != z {
		t.Errorf("the deletions have zxids %d and %d, want both to equal the reply's zxid %d",
			a.Zxid, b.Zxid, z)
	}
	watcher.do(get("/before", false), jute.CodeOK)
	watcher.do(get("/after", false), jute.CodeNoNode)
}

// An unavailable tier yields the retryable ConnectionLoss. The connection stays open for the other
// tiers, and closes when the tier recovers. Unknown errors yield SystemError.
func TestUnavailableTierReturnsConnectionLoss(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for _, err := range []error{
		tiers.ErrUnavailable, &tiers.StaleError{Path: "/"},
		&tiers.UnknownOutcomeError{Cause: errors.New("no answer")},
		&tiers.UnknownOutcomeError{Cause: tiers.ErrSessionMoved},
	} {
		ts.tier.SetUnavailable(err)
		c.do(create("/x", ""), jute.CodeConnectionLoss)
		c.do(get("/x", true), jute.CodeConnectionLoss)
		c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, []jute.NodeOp{create("/x", "")})),
			jute.CodeConnectionLoss)
		c.expectReply(c.send(jute.OpSync, jute.AppendString(nil, "/x")), jute.CodeConnectionLoss)
		ts.tier.SetUnavailable(nil)
		c.expectClosed()
		c = ts.resume(c, 0)
	}
	c.do(get("/x", false), jute.CodeNoNode)
	ts.tier.SetUnavailable(errors.New("something new"))
	c.do(get("/x", false), jute.CodeSystemError)
	ts.tier.SetUnavailable(nil)
	if !strings.Contains(ts.log.String(), "something new") {
		t.Errorf("log = %q, want the tier's error", ts.log)
	}
}

// If the session has moved to another member, the connection closes without a reply, which the
// client could mistake for a definite failure.
func TestMovedSessionGetsNoReply(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	ts.tier.SetUnavailable(tiers.ErrSessionMoved)
	c.sendOp(create("/x", ""))
	c.expectClosed()
	ts.tier.SetUnavailable(nil)
}

// An operation that the tier's contract excludes fails without closing the connection. The log
// explains the remedy once.
func TestUnsupportedOperationReturnsUnimplemented(t *testing.T) {
	t.Parallel()
	strong := memtier.New(memtier.Options{})
	defer strong.Close()
	eventual := memtier.New(memtier.Options{Contract: tiers.Contract{Tier: "loose", Ephemeral: true,
		MinorityWritable: true}, Mounts: []string{"/services"}})
	defer eventual.Close()
	r, err := tiers.NewRouter(strong, tiers.Route{Prefix: "/services", Tier: eventual})
	if err != nil {
		t.Fatal(err)
	}
	ts := newTestServerWithTier(t, strong, r)
	c := ts.connect()
	e := create("/services/a", "x")
	e.Flags = int32(tiers.Ephemeral)
	c.do(e, jute.CodeOK)
	c.do(get("/services/a", false), jute.CodeOK)
	conditional, sequential := set("/services/a", ""), create("/services/s-", "")
	conditional.Version, sequential.Flags = 0, int32(tiers.PersistentSequential)
	container := create("/services/c", "")
	container.Op = jute.OpCreateContainer
	secret := create("/services/s", "")
	secret.ACL = []jute.ACL{{Perms: 1, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}
	for i := range 3 {
		conditional.Path = fmt.Sprint("/services/a", i)
		for _, q := range []jute.NodeOp{conditional, sequential, container, secret,
			{Op: jute.OpCheck, Path: "/services/a"}} {
			c.do(q, jute.CodeUnimplemented)
		}
		c.expectReply(c.send(jute.OpMulti,
			jute.AppendMulti(nil, []jute.NodeOp{create("/x", ""), set("/services/a", "")})),
			jute.CodeUnimplemented)
	}
	c.do(get("/x", false), jute.CodeNoNode)
	log := ts.log.String()
	for _, want := range []string{"conditional setData", "sequential create",
		"container or TTL create", "to the same tier", "tier=loose", "change="} {
		if !strings.Contains(log, want) {
			t.Errorf("log does not contain %q: %s", want, log)
		}
	}
	if n := strings.Count(log, "conditional setData"); n != 1 {
		t.Errorf("the conditional setData was logged %d times, want once", n)
	}
}

// Backpressure limits the memory that such a client can use.
func TestServerStopsReadingFromClientThatNeverReads(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/big", strings.Repeat("x", 1<<19)), jute.CodeOK)
	q := get("/big", false)
	h := jute.RequestHeader{Xid: 1, Op: q.Op}
	body := q.Append(h.Append(nil))
	frame := append(jute.AppendInt(nil, int32(len(body))), body...)
	many := bytes.Repeat(frame, 1000)
	var err error
	for sent := 0; err == nil || sent == 0; {
		if err := c.nc.SetWriteDeadline(time.Now().Add(300 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		var n int
		if n, err = c.nc.Write(many); n > 0 {
			sent += n
		}
		if sent > 100<<20 {
			t.Fatal("the server accepted over 100 MiB of requests, want it to stop reading")
		}
	}
	ts.waitFor("a request is outstanding", func() bool { return ts.server.Stats().Outstanding > 0 })
	if n := ts.server.Stats().Outstanding; n > 1001 {
		t.Errorf("outstanding requests = %d, want at most 1001", n)
	}
	ts.connect().do(get("/", false), jute.CodeOK) // other clients are still served
	if err := ts.server.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// Unread events close the client's connection and do not delay other clients.
func TestClientThatIgnoresEventsIsDisconnected(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	slow := ts.connect()
	name := "/" + strings.Repeat("n", 100_000)
	slow.expectReply(slow.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/"),
		jute.AddRecursive)), jute.CodeOK)
	fast := ts.connect()
	fast.do(create(name, ""), jute.CodeOK)
	for range 1000 {
		fast.do(set(name, ""), jute.CodeOK)
		if strings.Contains(ts.log.String(), "is not reading its watch events") {
			return
		}
	}
	t.Errorf("the server buffered 100 MB of unread events, want a disconnect; log: %s", ts.log)
}

func TestServerCloseKeepsSessions(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	e := create("/e", "")
	e.Flags = int32(tiers.Ephemeral)
	c.do(e, jute.CodeOK)
	x := c.sendOp(create("/last", ""))
	c.expectReply(x, jute.CodeOK)
	if err := ts.server.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.expectClosed()
	for _, p := range []string{"/e", "/last"} {
		if _, err := ts.tier.Read(t.Context(), tiers.Query{Path: p}); err != nil {
			t.Error(err)
		}
	}
	if err := ts.server.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestServerCloseDoesNotWaitForStuckRequests(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	release := ts.tier.Hold()
	defer release()
	c := ts.connect()
	c.sendOp(get("/", true))
	c.sendOp(create("/x", ""))
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	if err := ts.server.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.expectClosed()
}

// addWatch, checkWatches and removeWatches take effect after earlier requests that are still
// pending.
func TestWatchRequestsTakeEffectInPipelineOrder(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	watchRecord := func(path string, n int32) []byte {
		return (&jute.PathInt{Path: path, Value: n}).Append(nil)
	}
	release := ts.tier.Hold()
	var xids []int32
	xids = append(xids,
		c.sendOp(set("/a", "1")),
		c.send(jute.OpAddWatch, watchRecord("/a", jute.AddPersistent)),
		c.sendOp(get("/a", true)),
		c.send(jute.OpCheckWatches, watchRecord("/a", jute.WatchData)),
		c.send(jute.OpRemoveWatches, watchRecord("/a", jute.WatchPersistent)),
		c.send(jute.OpRemoveWatches, watchRecord("/a", jute.WatchPersistent)),
		c.send(jute.OpRemoveWatches, watchRecord("/a", jute.WatchAny)))
	release()
	// The first write precedes the watches, so it causes no event.
	for i, code := range []jute.Code{0, 0, 0, 0, 0, jute.CodeNoWatcher, 0} {
		c.expectReply(xids[i], code)
	}
	release = ts.tier.Hold()
	first, arm, second := c.sendOp(set("/a", "1")),
		c.send(jute.OpAddWatch, watchRecord("/a", jute.AddRecursive)), c.sendOp(set("/a", "2"))
	release()
	c.expectReply(first, jute.CodeOK)
	c.expectReply(arm, jute.CodeOK)
	c.expectEvent(changed, "/a")
	c.expectReply(second, jute.CodeOK)
}

// A pipelined addWatch must not delay another watch's event that belongs before an earlier reply.
func TestPendingRecursiveWatchDoesNotDelayEarlierEvent(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	watchRecord := func(path string, n int32) []byte {
		return (&jute.PathInt{Path: path, Value: n}).Append(nil)
	}
	c.expectReply(c.send(jute.OpAddWatch, watchRecord("/a", jute.AddPersistent)), jute.CodeOK)
	release := ts.tier.Hold()
	write, arm := c.sendOp(create("/a", "")), c.send(jute.OpAddWatch, watchRecord("/", jute.AddRecursive))
	release()
	c.expectEvent(created, "/a")
	c.expectReply(write, jute.CodeOK)
	c.expectReply(arm, jute.CodeOK)
}
