package zkcompat

import (
	"encoding/binary"
	"strings"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// appendEvent appends the frame of a watch event.
func appendEvent(b []byte, kind tiers.EventType, path string, zxid int64) []byte {
	start := len(b)
	h := jute.ReplyHeader{Xid: jute.XidEvent, Zxid: zxid}
	e := jute.WatcherEvent{Type: int32(kind), State: jute.SyncConnected, Path: path}
	return jute.EndFrame(e.Append(h.Append(jute.BeginFrame(b))), start)
}

// appendPing appends the frame of a ping reply, which has a fixed xid.
func appendPing(b []byte, zxid int64) []byte {
	start := len(b)
	h := jute.ReplyHeader{Xid: jute.XidPing, Zxid: zxid}
	return jute.EndFrame(h.Append(jute.BeginFrame(b)), start)
}

// appendReply appends the frame of a reply, preceded by any watch events that a reconnecting client
// has missed. The seen argument is the highest zxid sent so far, including this reply.
func (s *slot) appendReply(b []byte, seen int64) []byte {
	for _, e := range s.late {
		if e.kind != 0 {
			b = appendEvent(b, e.kind, e.path, -1)
		}
	}
	if s.noReply {
		return b
	}
	start := len(b)
	h := jute.ReplyHeader{Xid: s.xid, Zxid: seen, Code: s.outcome()}
	switch s.zxid {
	case zxidNone:
		h.Zxid = 0
	case zxidUnknown:
		h.Zxid = -1
	case zxidOrdinary:
	}
	b = h.Append(jute.BeginFrame(b))
	switch {
	case h.Code == jute.CodeOK:
		b = s.appendRecord(b)
	case s.op == jute.OpSASL:
		// Include a token even in a SASL error reply, because clients always decode one.
		b = jute.AppendBuffer(b, nil)
	}
	b = jute.EndFrame(b, start)
	if n := s.uncopiedBytes(); n > 0 {
		binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4+n))
	}
	return b
}

// outcome returns the error code for the reply header. A failed multi normally has code OK there,
// and reports its errors per operation.
func (s *slot) outcome() jute.Code {
	if s.err == nil {
		return s.code
	}
	c := codeOf(s.err)
	if s.op == jute.OpMulti && len(s.ops) > 0 && len(s.receipt.Results) == len(s.ops) &&
		!failsWholeMulti(c) {
		return jute.CodeOK
	}
	return c
}

// appendRecord appends what follows the header of a successful reply.
func (s *slot) appendRecord(b []byte) []byte {
	v := &s.receipt.View
	switch s.op {
	case jute.OpCreate:
		return jute.AppendString(b, s.result(0).Path)
	case jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL:
		return appendStat(jute.AppendString(b, s.result(0).Path), &s.result(0).Stat)
	case jute.OpSetData, jute.OpSetACL:
		return appendStat(b, &s.result(0).Stat)
	case jute.OpExists:
		return appendStat(b, &v.Stat)
	case jute.OpGetData, jute.OpReconfig:
		return appendStat(s.appendData(b, v.Data), &v.Stat)
	case jute.OpGetChildren, jute.OpGetEphemerals:
		return appendChildren(b, v.Children)
	case jute.OpGetChildren2:
		return appendStat(appendChildren(b, v.Children), &v.Stat)
	case jute.OpGetACL:
		return appendStat(jute.AppendACLs(b, wireACL(v.ACL)), &v.Stat)
	case jute.OpGetAllChildrenNumber:
		return jute.AppendInt(b, v.Count)
	case jute.OpSync, jute.OpSASL, jute.OpWhoAmI:
		return s.appendBody(b)
	case jute.OpMulti:
		return s.appendMulti(b)
	case jute.OpMultiRead:
		return s.appendMultiRead(b)
	case jute.OpAddWatch:
		return jute.AppendInt(b, 0)
	}
	return b
}

// appendIdentities appends the body of a whoAmI reply, which omits password hashes.
func appendIdentities(b []byte, ids []tiers.Identity) []byte {
	b = jute.AppendInt(b, int32(len(ids)))
	for _, id := range ids {
		user := id.ID
		if id.Scheme == "digest" {
			user, _, _ = strings.Cut(user, ":")
		}
		b = jute.AppendString(jute.AppendString(b, id.Scheme), user)
	}
	return b
}

// appendChildren appends a vector of child names. An empty list is encoded as empty, never as null.
func appendChildren(b []byte, names []string) []byte {
	b = jute.AppendInt(b, int32(len(names)))
	for _, n := range names {
		b = jute.AppendString(b, n)
	}
	return b
}

func appendStat(b []byte, s *tiers.Stat) []byte {
	w := jute.Stat{
		Czxid:          int64(s.Czxid),
		Mzxid:          int64(s.Mzxid),
		Ctime:          s.Ctime,
		Mtime:          s.Mtime,
		Version:        s.Version,
		Cversion:       s.Cversion,
		Aversion:       s.Aversion,
		EphemeralOwner: int64(s.EphemeralOwner),
		DataLength:     s.DataLength,
		NumChildren:    s.NumChildren,
		Pzxid:          int64(s.Pzxid),
	}
	return w.Append(b)
}

func (s *slot) appendMulti(b []byte) []byte {
	for i, op := range s.ops {
		r := s.result(i)
		if s.err != nil {
			b = appendFailure(b, codeOf(r.Err))
			continue
		}
		switch op {
		case jute.OpCreate:
			b = jute.AppendString(appendPart(b, op), r.Path)
		case jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL:
			b = appendStat(jute.AppendString(appendPart(b, jute.OpCreate2), r.Path), &r.Stat)
		case jute.OpSetData:
			b = appendStat(appendPart(b, op), &r.Stat)
		default: // delete and check have no result body
			b = appendPart(b, op)
		}
	}
	return jute.MultiEnd.Append(b)
}

func (s *slot) appendMultiRead(b []byte) []byte {
	for i := range s.parts {
		p := &s.parts[i]
		switch {
		case p.err != nil:
			b = appendFailure(b, codeOf(p.err))
		case p.op == jute.OpGetData:
			b = appendStat(s.appendData(appendPart(b, p.op), p.view.Data), &p.view.Stat)
		default:
			b = appendChildren(appendPart(b, p.op), p.view.Children)
		}
	}
	return jute.MultiEnd.Append(b)
}

func appendPart(b []byte, op jute.Opcode) []byte {
	h := jute.MultiHeader{Op: op}
	return h.Append(b)
}

func appendFailure(b []byte, c jute.Code) []byte {
	h := jute.MultiHeader{Op: jute.OpError, Code: c}
	return jute.AppendInt(h.Append(b), int32(c))
}
