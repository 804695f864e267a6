package zkcompat_test

import (
	"bytes"
	"slices"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

func TestCreateValidatesFlagsAndTTL(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	n := 0
	check := func(op jute.Opcode, flags int32, ttl int64, code jute.Code) {
		t.Helper()
		n++
		q := create("/m"+strconv.Itoa(n), "d")
		q.Op, q.Flags, q.TTL = op, flags, ttl
		r := c.do(q, code)
		if code != 0 {
			return
		}
		path := r.String()
		if op == jute.OpCreate {
			if r.Decoder.Len() != 0 {
				t.Errorf("create reply has %d bytes after the path, want 0", r.Decoder.Len())
			}
		} else if s := r.stat(); r.Err() != nil || s.DataLength != 1 || s.Czxid != r.Zxid {
			t.Errorf("%v reply: decode error %v, stat %+v; want data length 1 and the reply's zxid",
				op, r.Err(), s)
		}
		s := c.do(exists(path, false), jute.CodeOK).stat()
		if ephemeral := op != jute.OpCreateContainer &&
			(flags == 1 || flags == 3); (s.EphemeralOwner == c.SessionID) != ephemeral ||
			!ephemeral && s.EphemeralOwner != 0 {
			t.Errorf("%v with flags %d: owner = %x, want ephemeral = %t", op, flags,
				s.EphemeralOwner, ephemeral)
		}
		if sequential := flags == 2 || flags == 3 || flags == 6; sequential != (len(path) > 10) {
			t.Errorf("%v with flags %d created %s, want sequential = %t", op, flags, path, sequential)
		}
	}
	for _, op := range []jute.Opcode{jute.OpCreate, jute.OpCreate2} {
		for flags := int32(0); flags <= 4; flags++ {
			check(op, flags, 0, 0)
		}
		for _, flags := range []int32{-1, 5, 6, 7, 1 << 30} {
			check(op, flags, 0, jute.CodeBadArguments)
		}
	}
	for flags := int32(0); flags <= 4; flags++ {
		check(jute.OpCreateContainer, flags, 0, 0)
	}
	check(jute.OpCreateContainer, 7, 0, jute.CodeBadArguments)
	check(jute.OpCreateContainer, 5, 0, jute.CodeBadArguments)
	for _, ttl := range []int64{1, 1<<40 - 1} {
		check(jute.OpCreateTTL, 5, ttl, 0)
		check(jute.OpCreateTTL, 6, ttl, 0)
	}
	for _, ttl := range []int64{0, -1, 1 << 40, 1<<63 - 1} {
		check(jute.OpCreateTTL, 5, ttl, jute.CodeBadArguments)
	}
	for flags := int32(0); flags <= 4; flags++ {
		check(jute.OpCreateTTL, flags, -1, jute.CodeBadArguments)
		check(jute.OpCreateTTL, flags, 0, jute.CodeBadArguments)
		check(jute.OpCreateTTL, flags, 1000, jute.CodeBadArguments)
	}
	c.expectReply(c.send(jute.OpDeleteContainer, jute.AppendString(nil, "/x")), jute.CodeBadArguments)
	c.expectReply(c.send(jute.OpReconfig, (&jute.ReconfigRequest{}).Append(nil)), jute.CodeReconfigDisabled)
}

func TestNullAndEmptyDataStayDistinct(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for i, data := range [][]byte{nil, {}, []byte("x")} {
		q := create("/"+string(rune('a'+i)), "")
		q.Data = data
		c.do(q, jute.CodeOK)
		r := c.do(get(q.Path, false), jute.CodeOK)
		if got := r.Buffer(); !bytes.Equal(got, data) || (got == nil) != (data == nil) {
			t.Errorf("getData = %#v, want %#v", got, data)
		}
		if s := r.stat(); s.DataLength != int32(len(data)) || s.NumChildren != 0 || r.Decoder.Len() != 0 {
			t.Errorf("stat = %+v, want data length %d and no children", s, len(data))
		}
	}
}

func TestReadOpcodesEncodeReplies(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for _, p := range []string{"/a", "/a/z", "/a/b"} {
		c.do(create(p, p), jute.CodeOK)
	}
	r := c.do(list("/a", false), jute.CodeOK)
	if got := r.Strings(); !slices.Equal(got, []string{"b", "z"}) || r.Decoder.Len() != 0 {
		t.Errorf("getChildren(/a) = %q, want [b z]", got)
	}
	r = c.do(jute.NodeOp{Op: jute.OpGetChildren2, Path: "/a"}, jute.CodeOK)
	if got, s := r.Strings(), r.stat(); !slices.Equal(got, []string{"b", "z"}) ||
		s.NumChildren != 2 || s.Cversion != 2 {
		t.Errorf("getChildren2(/a) = %q, %+v; want [b z] at child version 2", got, s)
	}
	if r := c.do(list("/a/b", false), jute.CodeOK); r.Strings() == nil || r.Err() != nil {
		t.Error("getChildren of a leaf returned a null list, want an empty one")
	}
	for _, op := range []jute.Opcode{jute.OpGetData, jute.OpExists, jute.OpGetChildren, jute.OpGetACL} {
		c.do(jute.NodeOp{Op: op, Path: ""}, jute.CodeOK) // the root
		c.do(jute.NodeOp{Op: op, Path: "/missing"}, jute.CodeNoNode)
		c.do(jute.NodeOp{Op: op, Path: "relative"}, jute.CodeNoNode)
	}
	for _, path := range []jute.NullString{{S: "/a", Valid: true}, {S: "zzz", Valid: true},
		{Valid: true}, {}} {
		r := c.expectReply(c.send(jute.OpSync, jute.AppendNullString(nil, path)), jute.CodeOK)
		if got := r.NullString(); got != path || r.Err() != nil {
			t.Errorf("sync(%+v) returned %+v, want the same path", path, got)
		}
	}
	c.do(jute.NodeOp{Op: jute.OpCheck, Path: "/a", Version: 0}, jute.CodeOK)
	c.do(jute.NodeOp{Op: jute.OpCheck, Path: "/a", Version: 1}, jute.CodeBadVersion)
	r = c.expectReply(c.send(jute.OpMultiRead,
		jute.AppendMulti(nil, []jute.NodeOp{get("/a", true), get("/no", false),
			list("/a", false)})), jute.CodeOK)
	var h jute.MultiHeader
	if _ = h.Decode(r.Decoder); h.Op != jute.OpGetData || string(r.Buffer()) != "/a" ||
		r.stat().NumChildren != 2 {
		t.Errorf("multiRead part 0 = %+v, want the data and stat of /a", h)
	}
	if _ = h.Decode(r.Decoder); h.Op != jute.OpError || h.Code != jute.CodeNoNode ||
		r.Int() != int32(jute.CodeNoNode) {
		t.Errorf("multiRead part 1 = %+v, want a NoNode error", h)
	}
	if _ = h.Decode(r.Decoder); h.Op != jute.OpGetChildren || len(r.Strings()) != 2 {
		t.Errorf("multiRead part 2 = %+v, want two children", h)
	}
	if _ = h.Decode(r.Decoder); h != jute.MultiEnd || r.Err() != nil || r.Decoder.Len() != 0 {
		t.Errorf("multiRead trailer = %+v, %v; want the end marker", h, r.Err())
	}
	empty := c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, nil)), jute.CodeOK)
	if _ = h.Decode(empty.Decoder); h != jute.MultiEnd {
		t.Errorf("empty multiRead = %+v, want the end marker", h)
	}
}

func (c *rawClient) multi(ops ...jute.NodeOp) reply {
	c.t.Helper()
	return c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, ops)), jute.CodeOK)
}

func TestMultiEncodesResultOfEachOperation(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	with := func(q jute.NodeOp, op jute.Opcode, flags int32, ttl int64) jute.NodeOp {
		q.Op, q.Flags, q.TTL = op, flags, ttl
		return q
	}
	set1 := set("/a", "new")
	set1.Version = 0
	r := c.multi(
		create("/a", ""), with(create("/a/b", ""), jute.OpCreate2, 0, 0),
		with(create("/a/c", ""), jute.OpCreateContainer, 4, 0),
		with(create("/a/t", ""), jute.OpCreateTTL, 5, 1000), with(create("/a/s-", ""), jute.OpCreate, 2, 0),
		set1, jute.NodeOp{Op: jute.OpCheck, Path: "/a", Version: 1}, remove("/a/b"),
	)
	part := func(op jute.Opcode) {
		t.Helper()
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil || h.Op != op || h.Done || h.Code != 0 {
			t.Fatalf("part header = %+v, %v; want a successful %v", h, err, op)
		}
	}
	path := func(want string) {
		t.Helper()
		if got := r.String(); got != want {
			t.Errorf("path %q, want %q", got, want)
		}
	}
	part(jute.OpCreate)
	path("/a")
	for _, p := range []string{"/a/b", "/a/c", "/a/t"} {
		part(jute.OpCreate2)
		path(p)
		if s := r.stat(); s.Czxid != r.Zxid {
			t.Errorf("stat of %s = %+v, want the multi's zxid %d", p, s, r.Zxid)
		}
	}
	part(jute.OpCreate)
	path("/a/s-0000000003")
	part(jute.OpSetData)
	if s := r.stat(); s.Version != 1 || s.NumChildren != 4 {
		t.Errorf("setData stat = %+v, want version 1 and 4 children", s)
	}
	part(jute.OpCheck)
	part(jute.OpDelete)
	c.expectMultiEnd(r)

	c.expectMultiEnd(c.multi())
}

func (c *rawClient) expectMultiEnd(r reply) {
	c.t.Helper()
	var h jute.MultiHeader
	if err := h.Decode(r.Decoder); err != nil || h != jute.MultiEnd || r.Decoder.Len() != 0 {
		c.t.Errorf("multi trailer = %+v, %v, %d extra bytes; want only the end marker", h, err,
			r.Decoder.Len())
	}
}

// The reply header of a failed multi has no error. The parts carry the error codes.
func TestFailedMultiReportsCodePerOperation(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	bad := set("/a", "")
	bad.Version = 7
	flags := create("/f", "")
	flags.Flags = 9
	ttl := flags
	ttl.Op, ttl.Flags = jute.OpCreateTTL, 0
	for _, x := range []struct {
		ops   []jute.NodeOp
		codes []jute.Code
	}{
		{[]jute.NodeOp{create("/x", ""), bad, create("/y", "")}, []jute.Code{0, -103, -2}},
		{[]jute.NodeOp{remove("/no"), create("/y", "")}, []jute.Code{-101, -2}},
		{[]jute.NodeOp{create("/x", ""), create("/x", "")}, []jute.Code{0, -110}},
		{[]jute.NodeOp{create("/x", ""), flags}, []jute.Code{0, -8}},
		{[]jute.NodeOp{create("/x", ""), ttl}, []jute.Code{0, -8}},
		{[]jute.NodeOp{create("no", ""), create("/y", "")}, []jute.Code{-8, -2}},
	} {
		r := c.multi(x.ops...)
		for i, code := range x.codes {
			var h jute.MultiHeader
			if err := h.Decode(r.Decoder); err != nil || h.Op != jute.OpError || h.Done ||
				h.Code != code || r.Int() != int32(code) {
				t.Errorf("part %d = %+v, %v; want error code %d", i, h, err, code)
			}
		}
		c.expectMultiEnd(r)
	}
	c.do(get("/x", false), jute.CodeNoNode)
	c.do(get("/y", false), jute.CodeNoNode)
}

func TestInvalidWritesReturnZooKeeperCodes(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(create("/a/b", ""), jute.CodeOK)
	e := create("/e", "")
	e.Flags = 1
	c.do(e, jute.CodeOK)
	wrongVersion := func(q jute.NodeOp) jute.NodeOp {
		q.Version = 9
		return q
	}
	noACL, nullACL, nullScheme := create("/x", ""), create("/x", ""), create("/x", "")
	noACL.ACL, nullACL.ACL = []jute.ACL{}, nil
	nullScheme.ACL = []jute.ACL{{Perms: 31, ID: "x"}}
	for _, x := range []struct {
		q    jute.NodeOp
		code jute.Code
	}{
		{create("/a", ""), jute.CodeNodeExists},
		{create("/", ""), jute.CodeNodeExists},
		{create("/no/x", ""), jute.CodeNoNode},
		{create("/a/", ""), jute.CodeBadArguments},
		{create("", ""), jute.CodeBadArguments},
		{create("/emoji-\U0001F600", ""), jute.CodeBadArguments},
		{create("/bad-utf8-\xff", ""), jute.CodeBadArguments},
		{create("/e/x", ""), jute.CodeNoChildrenForEphemerals},
		{noACL, jute.CodeInvalidACL}, {nullACL, jute.CodeInvalidACL}, {nullScheme, jute.CodeInvalidACL},
		{wrongVersion(remove("/a")), jute.CodeBadVersion},
		{remove("/a"), jute.CodeNotEmpty},
		{remove("/zookeeper"), jute.CodeBadArguments},
		{wrongVersion(set("/a", "")), jute.CodeBadVersion},
		{set("/no", ""), jute.CodeNoNode},
	} {
		if r := c.recvFor(c.sendOp(x.q)); r.Code != x.code {
			t.Errorf("%v %q: code %d, want %d", x.q.Op, x.q.Path, r.Code, x.code)
		}
	}
}

func TestACLsAreEnforcedPerConnection(t *testing.T) {
	t.Parallel()
	super := "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=" // the digest of super:admin
	ts := newTestServer(t, func(c *zkcompat.Config) { c.SuperDigest = super })
	bob, eve := ts.connect(), ts.connect()
	acl := func(perms int32, scheme, id string) jute.ACL {
		return jute.ACL{Perms: perms, Scheme: jute.NullString{S: scheme, Valid: true}, ID: id}
	}
	bobs := create("/bob", "secret")
	bobs.ACL = []jute.ACL{acl(31, "auth", ""), acl(1, "ip", "10.0.0.0/8")}
	bob.do(bobs, jute.CodeInvalidACL) // auth without credentials
	bob.addDigestAuth("bob:pw")
	bob.addDigestAuth("bob:pw") // clients resend credentials after each reconnect
	bob.do(bobs, jute.CodeOK)
	getACL := jute.NodeOp{Op: jute.OpGetACL, Path: "/bob"}
	want := []jute.ACL{acl(31, "digest", "bob:ikIaKsbtGweaHnb/jKn7OHqbunM="), acl(1, "ip", "10.0.0.0/8")}
	r := bob.do(getACL, jute.CodeOK)
	if got, s := r.ACLs(), r.stat(); !slices.Equal(got, want) || s.DataLength != 6 {
		t.Errorf("getACL = %+v, %+v; want %+v and data length 6", got, s, want)
	}
	eve.do(get("/bob", false), jute.CodeNoAuth)
	eve.do(set("/bob", ""), jute.CodeNoAuth)
	eve.do(getACL, jute.CodeNoAuth)
	eve.addDigestAuth("bob:wrong")
	eve.addDigestAuth("no colon")
	eve.addDigestAuth("")
	eve.do(get("/bob", false), jute.CodeNoAuth)
	eve.do(create("/bob/x", ""), jute.CodeNoAuth)

	open := jute.NodeOp{Op: jute.OpSetACL, Path: "/bob", Version: 0,
		ACL: []jute.ACL{want[0], acl(1, "ip", "127.0.0.1"), acl(1, "ip", "127.0.0.1")}}
	if s := bob.do(open, jute.CodeOK).stat(); s.Aversion != 1 || s.Version != 0 {
		t.Errorf("setACL stat = %+v, want ACL version 1 and data version 0", s)
	}
	bob.do(open, jute.CodeBadVersion)
	eve.do(get("/bob", false), jute.CodeOK)
	if got := eve.do(getACL, jute.CodeOK).ACLs(); len(got) != 2 || got[0].ID != "bob:x" {
		t.Errorf("getACL without the admin permission = %+v, want two entries with the digest masked", got)
	}
	eve.do(set("/bob", ""), jute.CodeNoAuth)
	eve.addDigestAuth("super:admin")
	eve.do(set("/bob", ""), jute.CodeOK)

	r = eve.expectReply(eve.send(jute.OpWhoAmI, nil), jute.CodeOK)
	identities := map[[2]string]bool{}
	for n := r.Int(); n > 0; n-- {
		identities[[2]string{r.String(), r.String()}] = true
	}
	if r.Err() != nil || !identities[[2]string{"ip", "127.0.0.1"}] ||
		!identities[[2]string{"super", ""}] || !identities[[2]string{"digest", "super"}] ||
		!identities[[2]string{"digest", "bob"}] || len(identities) != 6 {
		t.Errorf("whoAmI = %v, %v; want six identities, including the IP address, super and bob",
			identities, r.Err())
	}
	resumed := ts.resume(eve, 0)
	resumed.do(set("/bob", ""), jute.CodeNoAuth) // credentials belong to the connection
}

func TestServerListsSessionEphemeralsAndCountsDescendants(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c, other := ts.connect(), ts.connect()
	count := func(path string) jute.NodeOp {
		return jute.NodeOp{Op: jute.OpGetAllChildrenNumber, Path: path}
	}
	expectCount := func(path string, want int32) {
		t.Helper()
		r := c.do(count(path), jute.CodeOK)
		if n := r.Int(); n != want || r.Err() != nil || r.Decoder.Len() != 0 {
			t.Errorf("getAllChildrenNumber(%q) = %d, %v; want %d", path, n, r.Err(), want)
		}
	}
	expectCount("/", 3)
	for _, p := range []string{"/a", "/a/b", "/a/c"} {
		c.do(create(p, ""), jute.CodeOK)
	}
	for _, p := range []string{"/a/b/2", "/a/b/1", "/ab"} {
		q := create(p, "")
		q.Flags = 1
		c.do(q, jute.CodeOK)
	}
	expectCount("/a", 4)
	expectCount("", 9)
	expectCount("/a/b/1", 0)
	c.do(count("/none"), jute.CodeNoNode)
	c.do(count("/a/"), jute.CodeNoNode)
	secret := create("/secret", "")
	secret.ACL = []jute.ACL{{Perms: 30, Scheme: openACL[0].Scheme, ID: "anyone"}}
	c.do(secret, jute.CodeOK)
	c.do(count("/secret"), jute.CodeNoAuth)

	expectEphemerals := func(c *rawClient, prefix jute.NullString, want ...string) {
		t.Helper()
		r := c.expectReply(c.send(jute.OpGetEphemerals, jute.AppendNullString(nil, prefix)), jute.CodeOK)
		if got := r.Strings(); got == nil || !slices.Equal(got, want) || r.Err() != nil ||
			r.Decoder.Len() != 0 {
			t.Errorf("getEphemerals(%q) = %q, %v; want %q", prefix.S, got, r.Err(), want)
		}
	}
	for _, all := range []string{"", "/", "  ", " /\t"} {
		expectEphemerals(c, jute.NullString{S: all, Valid: true}, "/a/b/1", "/a/b/2", "/ab")
	}
	expectEphemerals(c, jute.NullString{}, "/a/b/1", "/a/b/2", "/ab")
	expectEphemerals(c, jute.NullString{S: "/a/", Valid: true}, "/a/b/1", "/a/b/2")
	expectEphemerals(c, jute.NullString{S: "/ab", Valid: true}, "/ab")
	expectEphemerals(c, jute.NullString{S: " /ab", Valid: true})
	expectEphemerals(other, jute.NullString{})

	// A pipelined getEphemerals sees the write before it.
	q := create("/z", "")
	q.Flags = 1
	x := c.sendOp(q)
	y := c.send(jute.OpGetEphemerals, jute.AppendString(nil, "/z"))
	c.expectReply(x, jute.CodeOK)
	if got := c.expectReply(y, jute.CodeOK).Strings(); !slices.Equal(got, []string{"/z"}) {
		t.Errorf("getEphemerals(/z) = %q, want [/z]", got)
	}
}

func TestHardQuotaRejectsWritesAndTracksUsage(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{EnforceQuota: true})
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier, tier).connect()
	c.do(create("/q", "12"), jute.CodeOK)
	c.do(create("/zookeeper/quota/q", ""), jute.CodeOK)
	c.do(create("/zookeeper/quota/q/zookeeper_limits",
		"count=-1,bytes=-1=;byteHardLimit=3;countHardLimit=2"), jute.CodeOK)
	c.do(create("/zookeeper/quota/q/zookeeper_stats", "count=0,bytes=0"), jute.CodeOK)
	stats := func(want string) {
		t.Helper()
		r := c.do(get("/zookeeper/quota/q/zookeeper_stats", true), jute.CodeOK)
		if got := string(r.Buffer()); got != want {
			t.Errorf("quota usage = %q, want %q", got, want)
		}
		if s := r.stat(); s.Version != 0 || s.Mzxid != s.Czxid || int(s.DataLength) != len(want) {
			t.Errorf("stat of the usage znode = %+v, want it unmodified with data length %d", s, len(want))
		}
	}
	stats("count=1,bytes=2")
	c.do(set("/q", "1234"), jute.CodeQuotaExceeded)
	c.do(create("/q/a", "12"), jute.CodeQuotaExceeded)
	c.do(create("/q/a", "1"), jute.CodeOK)
	c.do(create("/q/b", ""), jute.CodeQuotaExceeded)
	c.do(set("/q", "1"), jute.CodeOK)
	q := []jute.NodeOp{set("/q", "2"), set("/q/a", "123")}
	r := c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, q)), jute.CodeOK)
	for _, want := range []jute.Code{0, jute.CodeQuotaExceeded} {
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil || h.Op != jute.OpError || jute.Code(r.Int()) != want {
			t.Errorf("multi part = %+v, %v; want error code %v", h, err, want)
		}
	}
	stats("count=2,bytes=2")
	c.do(remove("/q/a"), jute.CodeOK)
	stats("count=1,bytes=1")
}

func TestFailedAuthClosesConnectionAndDropsLaterRequests(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	for _, q := range []jute.AuthRequest{{Scheme: "world", Auth: []byte("anyone")},
		{Scheme: "nobody", Auth: []byte{}}, {Scheme: "digest"}, {Scheme: "sasl"}} {
		c := ts.connect()
		c.sendWithXid(xidAuth, jute.OpAuth, q.Append(nil))
		c.sendOp(create("/after", ""))
		if r := c.expectReply(xidAuth, jute.CodeAuthFailed); r.Zxid != 0 {
			t.Errorf("scheme %q: zxid = %d, want 0", q.Scheme, r.Zxid)
		}
		c.expectClosed()
		ts.resume(c, 0).do(get("/after", false), jute.CodeNoNode)
	}
	null := ts.connect()
	null.sendWithXid(xidAuth, jute.OpAuth,
		jute.AppendBuffer(jute.AppendInt(jute.AppendInt(nil, 0), -1), []byte("x")))
	null.expectReply(xidAuth, jute.CodeAuthFailed)
	null.expectClosed()
	garbled := ts.connect()
	read := get("/", false)
	garbled.send(read.Op, read.Append(nil))
	garbled.sendWithXid(xidAuth, jute.OpAuth, []byte{0, 0, 0})
	garbled.expectReply(1, jute.CodeOK)
	garbled.expectClosed() // a malformed auth request gets no reply
	ts.resume(garbled, 0).do(get("/after", false), jute.CodeNoNode)
	c := ts.connect()
	c.send(jute.OpSASL, jute.AppendBuffer(nil, []byte{}))
	if b := c.readFrame(); len(b) != 20 || !bytes.Equal(b[16:], []byte{255, 255, 255, 255}) {
		t.Errorf("SASL reply = %v, want a header and a null token", b)
	}
	c.expectClosed()
	ip := jute.AuthRequest{Scheme: "ip"}
	c = ts.connect()
	c.sendWithXid(xidAuth, jute.OpAuth, ip.Append(nil))
	c.expectReply(xidAuth, jute.CodeOK)
}

// The znode of a large value holds a manifest, which ZooKeeper clients must not receive. The same
// bytes at another path are ordinary data.
func TestGetDataRejectsLargeValueManifest(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	m := manifest.Manifest{Size: 50 << 20}
	data := string(m.Encode("/large"))
	c.do(create("/large", data), jute.CodeOK)
	c.do(create("/copy", data), jute.CodeOK)
	c.do(get("/large", false), jute.CodeUnimplemented)
	if got := c.do(get("/copy", false), jute.CodeOK).Buffer(); string(got) != data {
		t.Errorf("getData(/copy) = %q, want %q", got, data)
	}
	c.do(exists("/large", false), jute.CodeOK)
	c.do(set("/large", "small"), jute.CodeOK)
	c.do(get("/large", false), jute.CodeOK)
}
