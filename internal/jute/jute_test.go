package jute_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

func TestPrimitivesRoundTrip(t *testing.T) {
	b := jute.AppendInt(nil, -2)
	b = jute.AppendLong(b, math.MinInt64)
	b = jute.AppendBool(jute.AppendBool(b, true), false)
	b = jute.AppendBuffer(jute.AppendBuffer(jute.AppendBuffer(b, nil), []byte{}), []byte{1, 2})
	b = jute.AppendString(jute.AppendString(b, ""), "ü")
	b = jute.AppendNullString(jute.AppendNullString(b, jute.NullString{}), jute.NullString{Valid: true})
	b = jute.AppendStrings(jute.AppendStrings(jute.AppendStrings(b, nil), []string{}), []string{"a", ""})
	want := "\xff\xff\xff\xfe" + "\x80\x00\x00\x00\x00\x00\x00\x00" + "\x01\x00" +
		"\xff\xff\xff\xff" + "\x00\x00\x00\x00" + "\x00\x00\x00\x02\x01\x02" +
		"\x00\x00\x00\x00" + "\x00\x00\x00\x02\xc3\xbc" + "\xff\xff\xff\xff" + "\x00\x00\x00\x00" +
		"\xff\xff\xff\xff" + "\x00\x00\x00\x00" + "\x00\x00\x00\x02\x00\x00\x00\x01a\x00\x00\x00\x00"
	if string(b) != want {
		t.Fatalf("encoded %q\nwant    %q", b, want)
	}
	d := jute.NewDecoder(b)
	if d.Int() != -2 || d.Long() != math.MinInt64 || !d.Bool() || d.Bool() {
		t.Error("the decoded numbers and booleans differ from the encoded ones")
	}
	if a, e, x := d.Buffer(), d.Buffer(), d.Buffer(); a != nil || e == nil || len(e) != 0 ||
		!bytes.Equal(x, []byte{1, 2}) {
		t.Errorf("decoded buffers = %#v, %#v, %#v; want nil, empty and [1 2]", a, e, x)
	}
	if d.String() != "" || d.String() != "ü" || d.NullString().Valid || !d.NullString().Valid {
		t.Error("the decoded strings differ from the encoded ones")
	}
	if a, e, x := d.Strings(), d.Strings(), d.Strings(); a != nil || e == nil || len(e) != 0 ||
		strings.Join(x, ",") != "a," {
		t.Errorf("decoded vectors = %#v, %#v, %#v; want nil, empty and two strings", a, e, x)
	}
	if d.Err() != nil || d.Len() != 0 {
		t.Errorf("decoder error = %v with %d bytes left, want nil and 0", d.Err(), d.Len())
	}
}

func TestDecoderRejectsMalformedInput(t *testing.T) {
	for name, c := range map[string]struct {
		b    []byte
		read func(*jute.Decoder)
		want error
	}{
		"short int":  {[]byte{1, 2, 3}, func(d *jute.Decoder) { d.Int() }, jute.ErrShort},
		"short long": {make([]byte, 7), func(d *jute.Decoder) { d.Long() }, jute.ErrShort},
		"no bool":    {nil, func(d *jute.Decoder) { d.Bool() }, jute.ErrShort},
		"negative buffer": {jute.AppendInt(nil, -2), func(d *jute.Decoder) { d.Buffer() },
			jute.ErrLength},
		"long buffer": {jute.AppendInt(nil, 1), func(d *jute.Decoder) { d.Buffer() },
			jute.ErrLength},
		"huge buffer": {jute.AppendInt(nil, math.MaxInt32),
			func(d *jute.Decoder) { d.Buffer() }, jute.ErrLength},
		"null string": {jute.AppendInt(nil, -1), func(d *jute.Decoder) { _ = d.String() },
			jute.ErrNull},
		"huge vector": {append(jute.AppendInt(nil, math.MaxInt32), make([]byte, 100)...),
			func(d *jute.Decoder) { d.Strings() }, jute.ErrLength},
		"null in a vector": {[]byte{0, 0, 0, 1, 255, 255, 255, 255},
			func(d *jute.Decoder) { d.Strings() }, jute.ErrNull},
		"a null id": {[]byte{0, 0, 0, 1, 0, 0, 0, 31, 0, 0, 0, 2, 'i', 'p', 255, 255, 255,
			255}, func(d *jute.Decoder) { d.ACLs() }, jute.ErrNull},
		"a null in a multi": {append((&jute.MultiHeader{Op: jute.OpSetData}).Append(nil), 255,
			255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 0),
			func(d *jute.Decoder) { _, _ = d.Multi(jute.MultiWrites) }, jute.ErrNull},
		"huge ACL": {append(jute.AppendInt(nil, 10), make([]byte, 100)...),
			func(d *jute.Decoder) { d.ACLs() }, jute.ErrLength},
		"a password too long": {jute.AppendBuffer(make([]byte, 16), make([]byte, 17)),
			func(d *jute.Decoder) { _ = new(jute.ConnectResponse).Decode(d) }, jute.ErrLength},
		"a multi without end": {jute.AppendMulti(nil, []jute.NodeOp{{Op: jute.OpDelete}})[:20],
			func(d *jute.Decoder) { _, _ = d.Multi(jute.MultiWrites) }, jute.ErrShort},
		"a read in a multi": {jute.AppendMulti(nil, []jute.NodeOp{{Op: jute.OpGetData}}),
			func(d *jute.Decoder) { _, _ = d.Multi(jute.MultiWrites) }, jute.ErrOp},
		"no op with a record": {jute.AppendString(nil, "/"),
			func(d *jute.Decoder) { _ = (&jute.NodeOp{Op: jute.OpPing}).Decode(d) }, jute.ErrOp},
		"a null list": {(&jute.SetWatches{Data: []string{}}).Append(nil, false),
			func(d *jute.Decoder) { _ = new(jute.SetWatches).Decode(d, false) }, jute.ErrNull},
		"setWatches2 is longer": {
			(&jute.SetWatches{Data: []string{}, Exist: []string{},
				Children: []string{}}).Append(nil, false),
			func(d *jute.Decoder) { _ = new(jute.SetWatches).Decode(d, true) }, jute.ErrShort,
		},
	} {
		d := jute.NewDecoder(c.b)
		c.read(d)
		if !errors.Is(d.Err(), c.want) {
			t.Errorf("%s: Err() = %v, want %v", name, d.Err(), c.want)
		}
		if d.Int() != 0 || d.Buffer() != nil || d.Len() != 0 {
			t.Errorf("%s: the decoder returned data after the error", name)
		}
	}
}

// Clients depend on these exact lengths.
func TestEncodedRecordLengths(t *testing.T) {
	for name, c := range map[string]struct{ got, want int }{
		"connect request": {len((&jute.ConnectRequest{Password: make([]byte, 16)}).Append(nil)), 44},
		"request with readOnly": {len((&jute.ConnectRequest{Password: make([]byte, 16),
			HasReadOnly: true}).Append(nil)), 45},
		"connect response":       {len((&jute.ConnectResponse{}).Append(nil)), 36},
		"response with readOnly": {len((&jute.ConnectResponse{HasReadOnly: true}).Append(nil)), 37},
		"request header":         {len((&jute.RequestHeader{}).Append(nil)), jute.RequestHeaderLen},
		"reply header":           {len((&jute.ReplyHeader{}).Append(nil)), 16},
		"stat":                   {len((&jute.Stat{}).Append(nil)), 68},
		"multi header":           {len(jute.MultiEnd.Append(nil)), 9},
	} {
		if c.got != c.want {
			t.Errorf("%s has %d bytes, want %d", name, c.got, c.want)
		}
	}
	b := jute.BeginFrame([]byte("before"))
	if got := jute.EndFrame(append(b, "body"...), 6); string(got) != "before\x00\x00\x00\x04body" {
		t.Errorf("EndFrame() = %q, want the length between the prefix and the body", got)
	}
}

// samples returns an encoded record for every opcode.
func samples() map[jute.Opcode][]byte {
	acl := []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}, {}}
	m := map[jute.Opcode][]byte{
		jute.OpMulti: jute.AppendMulti(nil, []jute.NodeOp{
			{Op: jute.OpCreate, Path: "/a", Data: []byte("x"), ACL: acl},
			{Op: jute.OpCheck, Path: "/a", Version: 3}, {Op: jute.OpCreateTTL, ACL: acl, TTL: 5},
		}),
		jute.OpMultiRead: jute.AppendMulti(nil, []jute.NodeOp{{Op: jute.OpGetData, Path: "/a"},
			{Op: jute.OpGetChildren, Path: "/", Watch: true}}),
		jute.OpAuth:          (&jute.AuthRequest{Scheme: "digest", Auth: []byte("a:b")}).Append(nil),
		jute.OpGetEphemerals: jute.AppendNullString(nil, jute.NullString{S: "/a", Valid: true}),
		jute.OpSync:          jute.AppendNullString(nil, jute.NullString{}),
		jute.OpSetWatches: (&jute.SetWatches{Since: 7, Data: []string{"/a", "/b"},
			Exist: []string{}, Children: []string{""}}).Append(nil, false),
		jute.OpSetWatches2: (&jute.SetWatches{Data: []string{}, Exist: []string{},
			Children: []string{}, Persistent: []string{"/"}, Recursive: []string{"/x"}}).Append(nil, true),
		jute.OpAddWatch:      (&jute.PathInt{Path: "/a", Value: jute.AddRecursive}).Append(nil),
		jute.OpCheckWatches:  (&jute.PathInt{Path: "/a", Value: jute.WatchAny}).Append(nil),
		jute.OpRemoveWatches: (&jute.PathInt{Path: "/a", Value: 9}).Append(nil),
		jute.OpReconfig: (&jute.ReconfigRequest{Joining: jute.NullString{S: "server.1=h:1:1;2",
			Valid: true}, Members: jute.NullString{Valid: true}, Version: -1}).Append(nil),
		jute.OpPing:         nil,
		jute.OpCloseSession: nil,
	}
	for _, op := range nodeOps {
		q := jute.NodeOp{Op: op, Path: "/a", Data: []byte{}, ACL: acl, Flags: 5, TTL: 99,
			Version: -1, Watch: true}
		m[op] = q.Append(nil)
	}
	return m
}

var nodeOps = []jute.Opcode{
	jute.OpCreate, jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL, jute.OpDelete,
	jute.OpExists, jute.OpGetData, jute.OpSetData,
	jute.OpGetACL, jute.OpSetACL, jute.OpGetChildren, jute.OpGetChildren2, jute.OpCheck,
	jute.OpGetAllChildrenNumber,
}

// decode decodes a request as a server does, and returns it re-encoded.
func decode(op jute.Opcode, b []byte) ([]byte, error) {
	d := jute.NewDecoder(b)
	switch op {
	case jute.OpMulti:
		ops, err := d.Multi(jute.MultiWrites)
		return jute.AppendMulti(nil, ops), err
	case jute.OpMultiRead:
		ops, err := d.Multi(jute.MultiReads)
		return jute.AppendMulti(nil, ops), err
	case jute.OpAuth:
		var q jute.AuthRequest
		err := q.Decode(d)
		return q.Append(nil), err
	case jute.OpSync, jute.OpGetEphemerals:
		q := d.NullString()
		return jute.AppendNullString(nil, q), d.Err()
	case jute.OpSetWatches, jute.OpSetWatches2:
		var q jute.SetWatches
		parts := *d
		err := q.Decode(d, op == jute.OpSetWatches2)
		if _, other := jute.NewWatchParts(&parts,
			op == jute.OpSetWatches2); (other == nil) != (err == nil) {
			panic(fmt.Sprintf("Decode returned %v, but NewWatchParts returned %v", err, other))
		}
		return q.Append(nil, op == jute.OpSetWatches2), err
	case jute.OpAddWatch, jute.OpCheckWatches, jute.OpRemoveWatches:
		var q jute.PathInt
		err := q.Decode(d)
		return q.Append(nil), err
	case jute.OpReconfig:
		var q jute.ReconfigRequest
		err := q.Decode(d)
		return q.Append(nil), err
	case jute.OpPing, jute.OpCloseSession:
		return nil, nil
	}
	q := jute.NodeOp{Op: op}
	err := q.Decode(d)
	return q.Append(nil), err
}

func TestRequestsRoundTripAndRejectTruncation(t *testing.T) {
	for op, b := range samples() {
		got, err := decode(op, b)
		if err != nil || !bytes.Equal(got, b) {
			t.Errorf("%v: round trip error %v\ngot  %q\nwant %q", op, err, got, b)
		}
		for n := range b {
			if _, err := decode(op, b[:n]); err == nil {
				t.Errorf("%v: decoding %d of %d bytes succeeded, want an error", op, n, len(b))
			}
		}
	}
	if jute.OpMulti.String() != "multi" || jute.Opcode(77).String() != "opcode 77" {
		t.Errorf("opcode names = %q, %q; want multi and opcode 77", jute.OpMulti, jute.Opcode(77))
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	stat := jute.Stat{Czxid: 1, Mzxid: 2, Ctime: 3, Mtime: 4, Version: 5, Cversion: 6, Aversion: 7,
		EphemeralOwner: 8, DataLength: 9, NumChildren: 10, Pzxid: 11}
	var stat2 jute.Stat
	if err := stat2.Decode(jute.NewDecoder(stat.Append(nil))); err != nil || stat2 != stat {
		t.Errorf("decoded %+v, %v; want %+v", stat2, err, stat)
	}
	for _, q := range []jute.ConnectRequest{
		{ProtocolVersion: 1, LastZxidSeen: 2, Timeout: 3, SessionID: 4, Password: []byte("p")},
		{Password: []byte{}, HasReadOnly: true, ReadOnly: true}, {HasReadOnly: true},
	} {
		var got jute.ConnectRequest
		if err := got.Decode(jute.NewDecoder(q.Append(nil))); err != nil || !reflect.DeepEqual(got, q) {
			t.Errorf("decoded %+v, %v; want %+v", got, err, q)
		}
	}
	for _, a := range []jute.ConnectResponse{{Timeout: 1, SessionID: 2, Password: [16]byte{15: 3}},
		{HasReadOnly: true, ReadOnly: true}} {
		var got jute.ConnectResponse
		if err := got.Decode(jute.NewDecoder(a.Append(nil))); err != nil || got != a {
			t.Errorf("decoded %+v, %v; want %+v", got, err, a)
		}
	}
	e := jute.WatcherEvent{Type: 4, State: jute.SyncConnected, Path: "/a"}
	var e2 jute.WatcherEvent
	if err := e2.Decode(jute.NewDecoder(e.Append(nil))); err != nil || e2 != e {
		t.Errorf("decoded %+v, %v; want %+v", e2, err, e)
	}
	h := jute.ReplyHeader{Xid: -1, Zxid: 1 << 40, Code: jute.CodeNoNode}
	var h2 jute.ReplyHeader
	if err := h2.Decode(jute.NewDecoder(h.Append(nil))); err != nil || h2 != h {
		t.Errorf("decoded %+v, %v; want %+v", h2, err, h)
	}
}

// FuzzRequest checks that decoding never panics, and that every accepted request round-trips.
func FuzzRequest(f *testing.F) {
	for op, b := range samples() {
		h := jute.RequestHeader{Xid: 1, Op: op}
		f.Add(append(h.Append(nil), b...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d := jute.NewDecoder(b)
		var h jute.RequestHeader
		if h.Decode(d) != nil {
			return
		}
		record := b[len(b)-d.Len():]
		again, err := decode(h.Op, record)
		if err != nil {
			return
		}
		third, err := decode(h.Op, again)
		if err != nil || !bytes.Equal(again, third) {
			t.Errorf("%v %q: accepted, but its encoding %q reads as %q, %v", h.Op, record, again,
				third, err)
		}
	})
}

// FuzzConnect checks that every accepted connect request round-trips.
func FuzzConnect(f *testing.F) {
	f.Add((&jute.ConnectRequest{LastZxidSeen: 1, Timeout: 4000, Password: make([]byte, 16),
		HasReadOnly: true}).Append(nil))
	f.Add((&jute.ConnectRequest{}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var q, q2 jute.ConnectRequest
		if q.Decode(jute.NewDecoder(b)) != nil {
			return
		}
		if err := q2.Decode(jute.NewDecoder(q.Append(nil))); err != nil || !reflect.DeepEqual(q, q2) {
			t.Errorf("%+v reads as %+v, %v", q, q2, err)
		}
	})
}

// For some operations, ZooKeeper validates a null path and returns BadArguments instead of a
// marshalling error.
func TestNullPathDecodesAsEmptyForSomeOps(t *testing.T) {
	null := append(jute.AppendInt(nil, -1), make([]byte, 16)...)
	for op, want := range map[jute.Opcode]error{
		jute.OpSetData: nil, jute.OpCheck: nil, jute.OpSetACL: nil, jute.OpCreate: jute.ErrNull,
		jute.OpDelete: jute.ErrNull, jute.OpExists: jute.ErrNull,
	} {
		q := jute.NodeOp{Op: op}
		if err := q.Decode(jute.NewDecoder(null)); !errors.Is(err, want) || q.Path != "" {
			t.Errorf("%v with a null path: error %v, path %q; want error %v and an empty path", op,
				err, q.Path, want)
		}
	}
}

// Like ZooKeeper, the decoder accepts negative vector lengths, and a null ID in a scheme that
// ignores IDs.
func TestDecoderIsAsLenientAsZooKeeper(t *testing.T) {
	d := jute.NewDecoder(jute.AppendInt(jute.AppendInt(jute.AppendInt(nil, -2), math.MinInt32), -1))
	if a, b, c := d.Strings(), d.ACLs(), d.Strings(); a == nil || b == nil || len(a)+len(b) != 0 ||
		c != nil || d.Err() != nil {
		t.Errorf("vectors of negative length = %#v, %#v, %#v, %v; want empty, empty, nil and no error", a, b, c, d.Err())
	}
	auth := jute.NullString{S: "auth", Valid: true}
	b := jute.AppendNullString(jute.AppendNullString(jute.AppendInt(jute.AppendInt(nil, 1), 31),
		auth), jute.NullString{})
	d = jute.NewDecoder(b)
	if acl := d.ACLs(); len(acl) != 1 || acl[0] != (jute.ACL{Perms: 31, Scheme: auth}) || d.Err() != nil {
		t.Errorf("auth entry with a null ID = %v, %v; want one entry", acl, d.Err())
	}
}

func TestSetWatchesDecodedInBatchesEqualsWholeRequest(t *testing.T) {
	q := jute.SetWatches{Since: 7, Data: []string{"/a", "/b", "/c"}, Exist: []string{},
		Children: []string{"/d"}, Persistent: []string{""}, Recursive: []string{"/e", "/f"}}
	for _, v2 := range []bool{false, true} {
		record := q.Append(nil, v2)
		var want jute.SetWatches
		if err := want.Decode(jute.NewDecoder(record), v2); err != nil {
			t.Fatal(err)
		}
		for batch := 1; batch < 9; batch++ {
			p, err := jute.NewWatchParts(jute.NewDecoder(record), v2)
			if err != nil || p.Paths != len(want.Data)+len(want.Children)+len(want.Persistent)+len(want.Recursive) {
				t.Fatalf("NewWatchParts() = %+v, %v; want it to count all paths", p, err)
			}
			got := jute.SetWatches{Since: 7, Data: []string{}, Exist: []string{}, Children: []string{}}
			if v2 {
				got.Persistent, got.Recursive = []string{}, []string{}
			}
			for last := false; !last; {
				var part jute.SetWatches
				part, last = p.Next(batch)
				if n := len(part.Data) + len(part.Exist) + len(part.Children) + len(part.Persistent) + len(part.Recursive); part.Since != 7 || n > batch {
					t.Fatalf("Next(%d) = %+v, want Since 7 and no more paths than requested", batch, part)
				}
				got.Data, got.Exist, got.Children = append(got.Data, part.Data...),
					append(got.Exist, part.Exist...), append(got.Children, part.Children...)
				got.Persistent, got.Recursive = append(got.Persistent, part.Persistent...),
					append(got.Recursive, part.Recursive...)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("parts of %d paths add up to %+v, want %+v", batch, got, want)
			}
		}
		for n := range record { // every truncated record is rejected
			if _, err := jute.NewWatchParts(jute.NewDecoder(record[:n]), v2); err == nil {
				t.Errorf("NewWatchParts accepted %d of %d bytes, want an error", n, len(record))
			}
		}
	}
}
