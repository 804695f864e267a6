package zkcompat_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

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
