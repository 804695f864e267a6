package tree

import (
	"bytes"
	"math"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// This file encodes the transactions in log entries and forwarded batches. Durations are truncated
// to milliseconds.

func appendTxn(b []byte, t *tiers.Txn) []byte {
	fields := 4
	switch {
	case t.Checked != 0:
		fields = 6
	case t.Note != "":
		fields = 5
	}
	b = appendUint(appendInt(appendArray(b, fields), int64(t.Session)), uint64(t.Request))
	b = appendArray(b, len(t.Caller))
	for _, c := range t.Caller {
		b = appendString(appendString(appendArray(b, 2), c.Scheme), c.ID)
	}
	b = appendArray(b, len(t.Ops))
	for i := range t.Ops {
		b = appendOp(b, &t.Ops[i])
	}
	if fields > 4 {
		b = appendString(b, t.Note)
	}
	if fields > 5 {
		b = appendInt(b, int64(t.Checked))
	}
	return b
}

// opsPerAlloc is the number of ops that the decoder allocates at once.
const opsPerAlloc = 64

func (r *reader) txn(t *tiers.Txn) {
	fields := r.array(1)
	if r.err == nil && (fields < 4 || fields > 6) {
		r.fail("wrong number of fields")
	}
	t.Session = tiers.SessionID(r.int())
	t.Request = tiers.RequestID(r.uint())
	t.Caller = r.identities()
	if n := r.array(minOpSize); n > 0 {
		if n > len(r.ops) {
			r.ops = make([]tiers.Op, max(n, min(opsPerAlloc, len(r.b)/minOpSize)))
		}
		t.Ops, r.ops = r.ops[:n:n], r.ops[n:]
		for i := range t.Ops {
			r.op(&t.Ops[i])
		}
	}
	if fields > 4 {
		t.Note = r.string()
	}
	if fields > 5 {
		t.Checked = tiers.Zxid(r.int())
	}
}

// identities decodes a transaction's caller. It reuses the previous result if the encoding is the
// same, which is the common case.
func (r *reader) identities() []tiers.Identity {
	if len(r.raw) > 0 && bytes.HasPrefix(r.b, r.raw) {
		r.b = r.b[len(r.raw):]
		return r.caller
	}
	begin := r.b
	n := r.array(minIdentitySize)
	if n == 0 {
		return nil
	}
	who := make([]tiers.Identity, n)
	for i := range who {
		r.fields(2)
		who[i] = tiers.Identity{Scheme: r.string(), ID: r.string()}
	}
	if r.err == nil {
		r.caller, r.raw = who, begin[:len(begin)-len(r.b)]
	}
	return who
}

// opFields is the number of fields in an encoded op. An op that sets Op.AsOf has one more field,
// which is never used at feature level 0. One that sets Op.Inherit has two more, from Level3, and
// one that sets Op.AutoCreate has autoCreateFields in total, from Level4.
const opFields, autoCreateFields = 8, 13

func appendOp(b []byte, o *tiers.Op) []byte {
	fields := opFields
	switch {
	case o.AutoCreate.Levels != 0:
		fields = autoCreateFields
	case o.Inherit != tiers.InheritNone:
		fields += 2
	case o.AsOf != 0:
		fields++
	}
	b = appendUint(appendArray(b, fields), uint64(o.Kind))
	b = appendBytes(appendString(b, o.Path), o.Data)
	b = appendInt(appendInt(b, int64(o.Mode)), o.TTL.Milliseconds())
	b = appendInt(appendACL(b, o.ACL), int64(o.Version))
	b = appendInt(b, o.Timeout.Milliseconds())
	if fields > opFields {
		b = appendInt(b, int64(o.AsOf))
	}
	if fields > opFields+1 {
		b = appendUint(b, uint64(o.Inherit))
	}
	if auto := o.AutoCreate; fields == autoCreateFields {
		b = appendUint(appendUint(b, uint64(auto.Levels)), uint64(auto.Inherit))
		b = appendFlag(b, auto.Implicit)
	}
	return b
}

// noCreateFields is the encoding of an op's unset Mode, TTL and ACL.
const noCreateFields = "\x00\x00\x90"

// op decodes an op into o, which must be zero.
func (r *reader) op(o *tiers.Op) {
	fields := r.array(1)
	if r.err == nil && (fields < opFields || fields > opFields+2) && fields != autoCreateFields {
		r.fail("wrong number of fields")
	}
	o.Kind = tiers.OpKind(r.small())
	o.Path = r.path(o.Kind)
	o.Data = r.bytes()
	if len(r.b) >= len(noCreateFields) && string(r.b[:len(noCreateFields)]) == noCreateFields {
		r.b = r.b[len(noCreateFields):]
	} else {
		o.Mode = tiers.CreateMode(r.int32())
		o.TTL = r.milliseconds()
		o.ACL = r.acl()
	}
	o.Version = r.int32()
	o.Timeout = r.milliseconds()
	if fields > opFields {
		o.AsOf = tiers.Zxid(r.int())
	}
	if fields > opFields+1 {
		o.Inherit = tiers.Inheritance(r.small())
	}
	if fields == autoCreateFields {
		levels := r.uint()
		if r.err == nil && (levels == 0 || levels > math.MaxUint16) {
			r.fail("the number of levels to create is out of range")
		}
		o.AutoCreate = tiers.AutoCreate{
			Levels: uint16(levels), Inherit: tiers.Inheritance(r.small()), Implicit: r.uint() != 0,
		}
	}
}

// sharedPathBytes is the size of the allocations that the paths of setData ops share, in batches of
// at least minSharingTxns transactions.
const sharedPathBytes, minSharingTxns = 1 << 10, 32

// path decodes the path of an op. The paths of setData ops may share an allocation, because the
// tree retains them only in the bounded window of outcomes, or as a copy; see autocreate.Expand.
func (r *reader) path(kind tiers.OpKind) string {
	text, shared := r.text(), r.paths
	if shared == nil || kind != tiers.OpSetData || len(text) > sharedPathBytes/8 {
		return string(text)
	}
	if shared.Cap()-shared.Len() < len(text) {
		shared.Reset()
		shared.Grow(sharedPathBytes)
	}
	start := shared.Len()
	shared.Write(text)
	return shared.String()[start:]
}

func (r *reader) milliseconds() time.Duration {
	ms := r.int()
	d := time.Duration(ms) * time.Millisecond
	if d.Milliseconds() != ms {
		r.fail("an encoded duration is out of range")
		return 0
	}
	return d
}

func appendACL(b []byte, list []tiers.ACL) []byte {
	b = appendArray(b, len(list))
	for _, a := range list {
		b = appendInt(appendArray(b, 3), int64(a.Perms))
		b = appendString(appendString(b, a.Who.Scheme), a.Who.ID)
	}
	return b
}

func (r *reader) acl() []tiers.ACL {
	if bytes.HasPrefix(r.b, []byte(openKey)) {
		r.b = r.b[len(openKey):]
		return tiers.OpenACL
	}
	n := r.array(minACLSize)
	if n == 0 {
		return nil
	}
	list := make([]tiers.ACL, n)
	for i := range list {
		r.fields(3)
		list[i] = tiers.ACL{
			Perms: tiers.Perm(r.int32()),
			Who:   tiers.Identity{Scheme: r.string(), ID: r.string()},
		}
	}
	return list
}
