package tree

import (
	"bytes"
	"encoding/binary"
)

// former is an immutable previous version in memory. Its encoding in snapshots repeats the znode's
// ACL, and the length of that encoding decides evictions. To keep the cost of a write independent
// of the ACL, a new version refers to a large ACL instead of copying it.
type former struct {
	encoded packedRevision
	list    *string // the ACL field, if encoded omits it
}

// newFormer returns version r, whose data is was. The next newer version has the data now, and the
// author next.
func (d *differ) newFormer(r revision, next string, now, was []byte) *former {
	f := new(former)
	if len(r.list) > maxCopiedACL {
		f.list = new(r.list)
		r.list = ""
	}
	var buf [256]byte
	f.encoded = bytes.Clone(d.delta(r.pack(buf[:0], next), now, was))
	return f
}

// revision is like packedRevision.revision.
func (f *former) revision(next string) (r revision, delta []byte, ok bool) {
	r, delta, ok = f.encoded.revision(next)
	if f.list != nil {
		r.list = *f.list
	}
	return r, delta, ok
}

// encodedLen returns the length of the complete encoding.
func (f *former) encodedLen() int {
	if f.list == nil {
		return len(f.encoded)
	}
	var buf [binary.MaxVarintLen64]byte
	return len(f.encoded) + binary.PutUvarint(buf[:], uint64(len(*f.list))) + len(*f.list)
}

// bytes returns the size that counts toward History.Room.
func (f *former) bytes() int64 { return int64(f.encodedLen()) + formerBytes }

// appendTo appends the complete encoding to b. The ACL is the last field before the delta.
func (f *former) appendTo(b []byte) []byte {
	if f.list == nil {
		return append(b, f.encoded...)
	}
	_, delta, _ := f.encoded.revision("")
	b = append(b, f.encoded[0]|flagPrivate)
	b = append(b, f.encoded[1:len(f.encoded)-len(delta)]...)
	b = append(binary.AppendUvarint(b, uint64(len(*f.list))), *f.list...)
	return append(b, delta...)
}
