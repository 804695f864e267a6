package tree

import (
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// revision is a version of a path's data, without the data.
type revision struct {
	number        int64
	zxid          tiers.Zxid
	at            int64 // of the commit, milliseconds since the Unix epoch
	size          int
	deleted, null bool   // a deletion; ZooKeeper's null
	author        string // see appendAuthor; empty: nobody
	note          string
	// list is the encoded ACL by which it may be read; empty: the open one. The present version of
	// a znode has the znode's, and none here.
	list string
}

// former is a revision that another one has replaced, in one piece of memory that never changes:
//
//	flags (1 byte) | number | zxid | at | size | what flags say, each behind its length | delta
//
// Numbers and lengths are unsigned varints. The delta makes the data out of that of the next
// version.
type packedRevision []byte

const (
	flagGone    = 1 << iota
	flagNoData  // null
	flagSame    // the author is that of the next version
	flagAuthor  // has an author
	flagNote    // has a note
	flagPrivate // has another ACL than the open one
	revisionFlags
)

// pack appends r. next is the author of the next version.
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

// revision reads what pack has written. ok is false if that was not it.
func (f packedRevision) revision(next string) (r revision, delta []byte, ok bool) {
	if len(f) == 0 || f[0] >= revisionFlags {
		return r, nil, false
	}
	u := checkedReader{b: f[1:]}
	r.number = int64(u.number(math.MaxInt64))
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

// at is when the version was made.
func (f packedRevision) at() int64 {
	b := packed(f[1:])
	varint(&b)
	varint(&b)
	return int64(varint(&b))
}

// text takes bytes behind their length.
func (u *checkedReader) text() (text []byte) {
	n := u.number(uint64(len(u.b)))
	if u.bad || n > uint64(len(u.b)) {
		u.bad = true
		return nil
	}
	text, u.b = u.b[:n], u.b[n:]
	return text
}

// What is kept of an author: more would let clients fill the memory with their names.
const (
	maxIdentities = 8
	maxNameLen    = 256 // bytes
)

// appendAuthor appends who has made a commit: the name of the member that took the txn, as its
// number is another one's behind a restore; then the scheme and the id of the caller's identities,
// without secrets.
func appendAuthor(b []byte, member string, caller []tiers.Identity) []byte {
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
		if c.Scheme == "digest" { // what follows can be used as a password
			c.ID, _, _ = strings.Cut(c.ID, ":")
		}
		text(c.Scheme)
		text(c.ID)
	}
	return b
}

// authorOf reads what appendAuthor has written. ok is false if that was not it.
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

// public is what callers see.
func (r *revision) public() tiers.Revision {
	member, who, _ := authorOf(r.author)
	return tiers.Revision{
		Number: r.number, Zxid: r.zxid, Time: time.UnixMilli(r.at), Who: who,
		Member: member, Note: r.note, Size: r.size, Deleted: r.deleted,
	}
}
