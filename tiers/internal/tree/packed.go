package tree

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// packed is a state as the tree's table holds it: one piece of memory without pointers, half of
// what the struct and its data would take. It never changes, so readers, a snapshot and the undo of
// a txn may keep it, and data that is read shares it.
//
//	flags (1 byte) | length of the data | length of the ACL, ACL, if flagListed | numbers | data
//
// Lengths and numbers are unsigned varints, mostly of one byte: mzxid and pzxid count from czxid,
// and mtime from ctime.
type packed []byte

const (
	flagKind   = 3      // kind
	flagNull   = 1 << 2 // the data is ZooKeeper's null
	flagListed = 1 << 3 // it has another ACL than the open one
)

// pack packs z with an encoded ACL; empty: the open one. z's data is a part of the result from then
// on.
func (z *state) pack(list string) packed {
	var room [128]byte
	b := append(room[:0], byte(z.kind))
	if z.data == nil {
		b[0] |= flagNull
	}
	b = binary.AppendUvarint(b, uint64(len(z.data)))
	if list != "" {
		b[0] |= flagListed
		b = append(binary.AppendUvarint(b, uint64(len(list))), list...)
	}
	b = binary.AppendUvarint(b, uint64(z.czxid))
	b = binary.AppendUvarint(b, uint64(z.mzxid-z.czxid))
	b = binary.AppendUvarint(b, uint64(z.pzxid-z.czxid))
	b = binary.AppendUvarint(b, uint64(z.ctime))
	b = binary.AppendUvarint(b, uint64(z.mtime-z.ctime))
	b = binary.AppendUvarint(b, uint64(uint32(z.version)))
	b = binary.AppendUvarint(b, uint64(uint32(z.aversion)))
	b = binary.AppendUvarint(b, uint64(uint32(z.creates)))
	switch z.kind {
	case ephemeral:
		b = binary.AppendUvarint(b, uint64(z.owner))
	case expiring:
		b = binary.AppendUvarint(b, uint64(z.ttl))
	default:
	}
	p := make(packed, len(b)+len(z.data))
	n := copy(p, b)
	copy(p[n:], z.data)
	if z.data != nil {
		z.data = p[n:len(p):len(p)]
	}
	return p
}

// unpack reads all but acl and kids into z. list is the encoded ACL; nil: the open one.
func (p packed) unpack(z *state) (list []byte) {
	z.kind = p.kind()
	b := p[1:]
	size := int(varint(&b))
	if p[0]&flagListed != 0 {
		n := varint(&b)
		list, b = b[:n:n], b[n:]
	}
	z.czxid = tiers.Zxid(varint(&b))
	z.mzxid = z.czxid + tiers.Zxid(varint(&b))
	z.pzxid = z.czxid + tiers.Zxid(varint(&b))
	z.ctime = int64(varint(&b))
	z.mtime = z.ctime + int64(varint(&b))
	z.version, z.aversion, z.creates = int32(varint(&b)), int32(varint(&b)), int32(varint(&b))
	switch z.kind {
	case ephemeral:
		z.owner = tiers.SessionID(varint(&b))
	case expiring:
		z.ttl = time.Duration(varint(&b))
	default:
	}
	if p[0]&flagNull == 0 {
		z.data = b[:size:size]
	}
	return list
}

// intact tells whether a packed state is one that pack may have made. The tree reads it without
// looking at lengths again. isACL does the same for its ACL.
func (p packed) valid(isACL func([]byte) bool) bool {
	if len(p) == 0 || p[0] > flagKind|flagNull|flagListed {
		return false
	}
	u := checkedReader{b: p[1:]}
	size := u.number(math.MaxInt32)
	if p[0]&flagListed != 0 {
		n := u.number(uint64(len(u.b)))
		if u.bad || n > uint64(len(u.b)) || !isACL(u.b[:n]) {
			return false
		}
		u.b = u.b[n:]
	}
	for range 5 { // zxids and times
		u.number(math.MaxUint64)
	}
	u.number(math.MaxUint32) // version
	u.number(math.MaxUint32) // aversion
	u.number(math.MaxInt32)  // creates
	switch p.kind() {
	case ephemeral:
		u.bad = u.number(math.MaxUint64) == 0 || u.bad
	case expiring:
		u.bad = u.number(uint64(tiers.MaxTTL)) == 0 || u.bad
	default:
	}
	return !u.bad && size == uint64(len(u.b)) && (p[0]&flagNull == 0 || size == 0)
}

// unsure is a packed state whose varints may be none.
type checkedReader struct {
	b   []byte
	bad bool
}

// number takes one that is at most so much.
func (u *checkedReader) number(most uint64) uint64 {
	if b := u.b; len(b) > 0 && b[0] < 0x80 {
		u.b = b[1:]
		return uint64(b[0])
	}
	v, n := binary.Uvarint(u.b)
	if n <= 0 || v > most {
		u.bad = true
		return 0
	}
	u.b = u.b[n:]
	return v
}

// owner is the session of an ephemeral.
func (p packed) owner() tiers.SessionID {
	var z state
	p.unpack(&z)
	return z.owner
}

// version is that of the data.
func (p packed) version() int32 {
	var z state
	p.unpack(&z)
	return z.version
}

func (p packed) kind() kind { return kind(p[0] & flagKind) }

// touch reads both ends, so that the processor loads what will be needed soon.
func (p packed) touch() int { return int(p[0]) + int(p[len(p)-1]) }

// size is the length of the data.
func (p packed) size() int {
	b := p[1:]
	return int(varint(&b))
}

// list is the encoded ACL; nil: the open one.
func (p packed) list() []byte {
	if p[0]&flagListed == 0 {
		return nil
	}
	b := p[1:]
	varint(&b)
	n := varint(&b)
	return b[:n]
}

// varint takes an unsigned varint, which is well formed: nobody but pack has written it.
func varint(b *packed) uint64 {
	p := *b
	if p[0] < 0x80 {
		*b = p[1:]
		return uint64(p[0])
	}
	v, n := binary.Uvarint(p)
	*b = p[n:]
	return v
}
