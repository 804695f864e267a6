package zkcompat_test

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/jute"
)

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
	multi := jute.AppendMulti(nil, []jute.NodeOp{get("/large", false)})
	r := c.expectReply(c.send(jute.OpMultiRead, multi), jute.CodeOK)
	var h jute.MultiHeader
	if err := h.Decode(r.Decoder); err != nil || h.Code != jute.CodeUnimplemented {
		t.Errorf("getData(/large) in a multiRead = %+v, %v, want Unimplemented", h, err)
	}
	c.do(exists("/large", false), jute.CodeOK)
	c.do(set("/large", "small"), jute.CodeOK)
	c.do(get("/large", false), jute.CodeOK)
}
