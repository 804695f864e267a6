package tree

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// packed is the compact encoding in which the tree stores a znode's state. It is a single
// allocation without pointers, about half the size of the struct and its data. It is immutable, so
// readers, snapshots and the undo log can retain it, and read results can alias it. The layout is:
//
//	flags (1 byte) | data length | ACL length and ACL, if flagListed | stat fields | data
//
// Lengths and stat fields are unsigned varints. To keep most of them to one byte, mzxid and pzxid
// are stored relative to czxid, and mtime relative to ctime.
type packed []byte

const (
	flagKind   = 3      // mask for the znode's kind
	flagNull   = 1 << 2 // the data is null rather than empty
	flagListed = 1 << 3 // the znode has an ACL other than the open one
	// flagImplicit marks an implicit parent, whose kind is plain. It is used only from Level3.
	flagImplicit = 1 << 4
	// flagSplit marks an encoding without ACL and data; see stored. Snapshots never contain it.
	flagSplit = 1 << 7
)

// pack encodes z with the encoded ACL list, which is empty for the open ACL. Afterwards z.data
// aliases the result.
func (z *state) pack(list string) packed {
	var room [256]byte
	head := z.appendHead(room[:0], list)
	p := newPacked(head, z.data)
	if z.data != nil {
		z.data = p[len(head):len(p):len(p)]
	}
	return p
}

// appendHead appends everything but the data to b, which must be empty.
func (z *state) appendHead(b []byte, list string) []byte {
	b = append(b, byte(z.kind))
	if z.data == nil {
		b[0] |= flagNull
	}
	if z.implicit {
		b[0] |= flagImplicit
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
	return b
}

// unpack decodes all fields except acl and kids into z. It returns the encoded ACL, or nil for the
// open ACL.
func (p packed) unpack(z *state) (list []byte) {
	z.kind, z.implicit = p.kind(), p[0]&flagImplicit != 0
	b := p[1:]
	size := int(varint(&b))
	if p[0]&flagListed != 0 {
		n := varint(&b)
		list, b = b[:n:n], b[n:]
	}
	var f [8]uint64
	b = b[varints(b, f[:]):]
	z.czxid = tiers.Zxid(f[0])
	z.mzxid, z.pzxid = z.czxid+tiers.Zxid(f[1]), z.czxid+tiers.Zxid(f[2])
	z.ctime, z.mtime = int64(f[3]), int64(f[3]+f[4])
	z.version, z.aversion, z.creates = int32(f[5]), int32(f[6]), int32(f[7])
	switch z.kind {
	case ephemeral:
		z.owner = tiers.SessionID(varint(&b))
	case expiring:
		z.ttl = time.Duration(varint(&b))
	default:
	}
	if p[0]&(flagNull|flagSplit) == 0 {
		z.data = b[:size:size]
	}
	return list
}

// valid reports whether p is a well-formed packed state, using isACL to validate its ACL. Data from
// a snapshot must pass this check, because the other methods do not check bounds.
func (p packed) valid(isACL func([]byte) bool) bool {
	if len(p) == 0 || p[0] > flagKind|flagNull|flagListed|flagImplicit ||
		p.implicit() && p.kind() != plain {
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
	for range 5 { // czxid, mzxid, pzxid, ctime and mtime
		u.number(math.MaxUint64)
	}
	u.number(math.MaxUint32) // version
	u.number(math.MaxUint32) // aversion
	u.number(math.MaxUint32) // creates
	switch p.kind() {
	case ephemeral:
		u.bad = u.number(math.MaxUint64) == 0 || u.bad
	case expiring:
		u.bad = u.number(uint64(tiers.MaxTTL)) == 0 || u.bad
	default:
	}
	return !u.bad && size == uint64(len(u.b)) && (p[0]&flagNull == 0 || size == 0)
}

// checkedReader reads varints from untrusted input. It sets bad if the input is malformed.
type checkedReader struct {
	b   []byte
	bad bool
}

// number reads an unsigned varint, and sets u.bad if it is malformed or exceeds the given maximum.
func (u *checkedReader) number(limit uint64) uint64 {
	if b := u.b; len(b) > 0 && b[0] < 0x80 {
		u.b = b[1:]
		return uint64(b[0])
	}
	v, n := binary.Uvarint(u.b)
	if n <= 0 || v > limit {
		u.bad = true
		return 0
	}
	u.b = u.b[n:]
	return v
}

// owner returns the session that owns an ephemeral znode, or 0 for other znodes.
func (p packed) owner() tiers.SessionID {
	var z state
	p.unpack(&z)
	return z.owner
}

func (p packed) kind() kind { return kind(p[0] & flagKind) }

// isSplit reports whether p belongs to a split state. It is false if p is nil.
func (p packed) isSplit() bool { return p != nil && p[0]&flagSplit != 0 }

// touch reads the first and last byte of p to prefetch it into the CPU cache. The last byte is that
// of the cached hash, if there is one; see minCachedHash.
func (p packed) touch() int { return int(p[0]) + int(p[:cap(p)][cap(p)-1]) }

// size returns the length of the znode's data.
func (p packed) size() int {
	b := p[1:]
	return int(varint(&b))
}

// list returns the encoded ACL of a contiguous state, or nil for the open ACL.
func (p packed) list() []byte {
	if p[0]&flagListed == 0 {
		return nil
	}
	b := p[1:]
	varint(&b)
	n := varint(&b)
	return b[:n]
}

// varint consumes an unsigned varint from b without validation. The input must be known to be well
// formed.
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

// varints decodes len(to) well-formed unsigned varints from b, and returns their total length.
func varints(b packed, to []uint64) (n int) {
	for i := range to {
		v := uint64(b[n] & 0x7f)
		for shift := uint(7); b[n] >= 0x80; shift += 7 {
			n++
			v |= uint64(b[n]&0x7f) << (shift & 63)
		}
		to[i] = v
		n++
	}
	return n
}
