package tree

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// maxCopiedData and maxCopiedACL are the sizes in bytes up to which each state of a znode has its
// own copy of the data and of the encoded ACL.
const maxCopiedData, maxCopiedACL = 1024, 256

// stored is one immutable state of a znode in memory. The zero value means that there is no znode.
//
// Every change makes a new state, and a transaction keeps all previous ones for its rollback. If
// each were a complete copy, creating 5,000 children below a value of 500 kB would take 2.5 GB. A
// state therefore has one of two forms:
//
//   - Contiguous: packed holds everything, and body is nil. This form is the smallest and fastest.
//   - Split: packed holds only the flags, the data length and the stat fields. The body refers to
//     the data and the ACL, which it shares with other states.
//
// A state is split if its ACL is large, or if it keeps the large data of the previous state. For
// example, a setData of 500 kB makes a contiguous state. The creation of a child then makes a split
// one, whose data still lies in the allocation of the first.
//
// The form depends on a replica's past, so it must never be observable. Snapshots, checksums and
// the footprint are defined by the contiguous encoding.
type stored struct {
	packed
	body *body
}

// body holds the parts that a split state does not copy. It belongs to a single state, which
// several trees can share during a restore.
type body struct {
	data   []byte
	acl    *acl
	digest atomic.Uint64 // caches stored.digest; 0 until it is needed
}

// store encodes z. Afterwards z.data aliases the result.
func (z *state) store() stored {
	list := z.acl.encoded()
	shared := len(z.data) > maxCopiedData && &z.data[0] == z.immutable
	if !shared && len(list) <= maxCopiedACL {
		return stored{packed: z.pack(list)}
	}

	if !shared {
		z.data = bytes.Clone(z.data)[:len(z.data):len(z.data)]
	}
	var buf [128]byte
	head := z.appendHead(buf[:0], "")
	head[0] |= flagSplit
	return stored{bytes.Clone(head), &body{data: z.data, acl: z.acl}}
}

func (s stored) exists() bool { return s.packed != nil }

// unpack decodes all fields except acl and kids into z.
func (s stored) unpack(z *state) {
	s.packed.unpack(z)
	if s.body != nil {
		z.data = s.body.data
	}
	if len(z.data) > maxCopiedData {
		z.immutable = &z.data[0]
	}
}

// encodedACL returns the encoded ACL, which is empty for the open ACL.
func (s stored) encodedACL() string {
	if s.body != nil {
		return s.body.acl.encoded()
	}
	return string(s.packed.list())
}

// segments are the consecutive parts of a contiguous encoding.
type segments struct {
	prefix     []byte // the flags and the lengths
	acl        string
	stat, data []byte
}

// prefixBuffer has space for segments.prefix.
type prefixBuffer [1 + 2*binary.MaxVarintLen64]byte

// segments returns the contiguous encoding of a split state, without copying its body.
func (s stored) segments(buf *prefixBuffer) segments {
	stat := s.packed[1:]
	size := varint(&stat)
	prefix := binary.AppendUvarint(append(buf[:0], s.packed[0]&^flagSplit), size)
	list := s.body.acl.encoded()
	if list != "" {
		prefix[0] |= flagListed
		prefix = binary.AppendUvarint(prefix, uint64(len(list)))
	}
	return segments{prefix, list, stat, s.body.data}
}

// encodedLen returns the length of the contiguous encoding.
func (s stored) encodedLen() int {
	if s.body == nil {
		return len(s.packed)
	}
	x := s.segments(new(prefixBuffer))
	return len(x.prefix) + len(x.acl) + len(x.stat) + len(x.data)
}

// appendTo appends the contiguous encoding to b.
func (s stored) appendTo(b []byte) []byte {
	if s.body == nil {
		return append(b, s.packed...)
	}
	x := s.segments(new(prefixBuffer))
	return append(append(append(append(b, x.prefix...), x.acl...), x.stat...), x.data...)
}

// digest hashes the contiguous encoding. It uses no cached hash.
func (s stored) digest() uint64 {
	if s.body == nil {
		return xxhash.Sum64(s.packed)
	}
	x := s.segments(new(prefixBuffer))
	d := xxhash.New() // its writes cannot fail
	_, _ = d.Write(x.prefix)
	_, _ = d.WriteString(x.acl)
	_, _ = d.Write(x.stat)
	_, _ = d.Write(x.data)
	return d.Sum64()
}

// equal reports whether two states have the same contiguous encoding.
func (s stored) equal(t stored) bool {
	switch {
	case s.body == nil && t.body == nil:
		return bytes.Equal(s.packed, t.packed)
	case s.body == nil:
		return t.equal(s)
	case t.body != nil:
		return bytes.Equal(s.packed, t.packed) && s.body.acl.key == t.body.acl.key &&
			bytes.Equal(s.body.data, t.body.data)
	}

	x := s.segments(new(prefixBuffer))
	rest, ok := bytes.CutPrefix(t.packed, x.prefix) // equal prefixes imply ACLs of equal length
	if !ok || string(rest[:len(x.acl)]) != x.acl {
		return false
	}
	data, ok := bytes.CutPrefix(rest[len(x.acl):], x.stat)
	return ok && bytes.Equal(data, x.data)
}
