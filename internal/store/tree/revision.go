package tree

import (
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// revision holds the metadata of one version of a znode's data.
type revision struct {
	number        int64
	zxid          tiers.Zxid
	at            int64 // commit time in Unix milliseconds
	size          int
	deleted, null bool   // the version is a deletion; its data is null
	author        string // encoded by appendAuthor; empty if unknown
	note          string
	// list is the encoded ACL that controls reads of this version, or empty for the open ACL. It is
	// unused for the current version of an existing znode, to which the znode's own ACL applies.
	list string
}

// packedRevision is the immutable encoding of a previous version:
//
//	flags (1 byte) | number | zxid | at | size | optional length-prefixed fields | delta
//
// Numbers and lengths are unsigned varints, and the flags indicate which optional fields are
// present. The delta reconstructs this version's data from that of the next newer version.
type packedRevision []byte

const (
	flagGone    = 1 << iota
	flagNoData  // the data is null
	flagSame    // the author is the same as in the next version
	flagAuthor  // an author field is present
	flagNote    // a note field is present
	flagPrivate // an ACL field is present
	revisionFlags
)

// pack appends the encoded metadata of version r to b. It omits the author if that equals the given
// author of the next newer version.
func (r *revision) pack(b []byte, next string) packedRevision {
	flags, begin := byte(0), len(b)
	b = append(b, 0)
	b = binary.AppendUvarint(b, uint64(r.number))
	b = binary.AppendUvarint(b, uint64(r.zxid))
	b = binary.AppendUvarint(b, uint64(r.at))
	b = binary.AppendUvarint(b, uint64(r.size))
	text := func(flag byte, s string) {
		if s != "" {
			flags |= flag
			b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
		}
	}
	if r.author == next && next != "" {
		flags |= flagSame
	} else {
		text(flagAuthor, r.author)
	}
	text(flagNote, r.note)
	text(flagPrivate, r.list)
	if r.deleted {
		flags |= flagGone
	}
	if r.null {
		flags |= flagNoData
	}
	b[begin] = flags
	return b
}

// revision decodes a stored previous version of a znode, given the author of the next newer
// version. ok is false if f is malformed.
func (f packedRevision) revision(next string) (r revision, delta []byte, ok bool) {
	if len(f) == 0 || f[0] >= revisionFlags {
		return r, nil, false
	}
	u := checkedReader{b: f[1:]}
	r.number = int64(u.number(math.MaxUint64)) // can be negative below Level6; see addVersion
	r.zxid, r.at = tiers.Zxid(u.number(math.MaxInt64)), int64(u.number(math.MaxInt64))
	r.size = int(u.number(maxChunkBytes))
	if f[0]&flagSame != 0 {
		r.author = next
	}
	if f[0]&flagAuthor != 0 {
		r.author = string(u.text())
	}
	if f[0]&flagNote != 0 {
		r.note = string(u.text())
	}
	if f[0]&flagPrivate != 0 {
		r.list = string(u.text())
	}
	r.deleted, r.null = f[0]&flagGone != 0, f[0]&flagNoData != 0
	return r, u.b, !u.bad
}

// at returns the version's commit time in Unix milliseconds.
func (f packedRevision) at() int64 {
	b := packed(f[1:])
	varint(&b)
	varint(&b)
	return int64(varint(&b))
}

// text reads a length-prefixed byte string.
func (u *checkedReader) text() (text []byte) {
	n := u.number(uint64(len(u.b)))
	if u.bad || n > uint64(len(u.b)) {
		u.bad = true
		return nil
	}
	text, u.b = u.b[:n], u.b[n:]
	return text
}

// These limits on a recorded author keep clients from exhausting memory with many or long
// identities.
const (
	maxIdentities = 8
	maxNameLen    = 256 // in bytes
)

// appendAuthor encodes the author of a commit: the name of the member that received the
// transaction, followed by the scheme and ID of each of the caller's identities, without secrets.
// It uses the member's name because member numbers can change in a restore.
func appendAuthor(b []byte, member string, caller []tiers.Identity, level Level) []byte {
	text := func(s string) {
		s = s[:min(len(s), maxNameLen)]
		b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
	}
	text(member)
	n := 0
	for _, c := range caller {
		if c == tiers.Anyone || n == maxIdentities {
			continue
		}
		n++
		switch {
		case c.Scheme != "digest":
		case level >= Level5:
			c.ID = strings.TrimPrefix(c.Name(), "digest:")
		default: // omit the hash, which can be used as a password
			c.ID, _, _ = strings.Cut(c.ID, ":")
		}
		text(c.Scheme)
		text(c.ID)
	}
	return b
}

// authorOf decodes the output of appendAuthor. ok is false if author is malformed.
func authorOf(author string) (member string, who []tiers.Identity, ok bool) {
	if author == "" {
		return "", nil, true
	}
	u := checkedReader{b: []byte(author)}
	member = string(u.text())
	for len(u.b) > 0 && !u.bad {
		who = append(who, tiers.Identity{Scheme: string(u.text()), ID: string(u.text())})
	}
	return member, who, !u.bad
}

// public converts r to the exported type.
func (r *revision) public() tiers.Revision {
	member, who, _ := authorOf(r.author)
	return tiers.Revision{
		Number: r.number, Zxid: r.zxid, Time: time.UnixMilli(r.at), Who: who,
		Member: member, Note: r.note, Size: r.size, Deleted: r.deleted,
	}
}
