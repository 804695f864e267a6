package crdt

import (
	"cmp"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Origin is one start of one member: it numbers the records that it writes 1, 2, 3, ...
type Origin struct {
	Name        string
	Incarnation uint64
}

// Compare orders origins by name and incarnation.
func (o Origin) Compare(p Origin) int {
	return cmp.Or(strings.Compare(o.Name, p.Name), cmp.Compare(o.Incarnation, p.Incarnation))
}

// Cause refines why a tombstone was written. It does not affect merging, and members of release
// 0.2.0 drop it. Without a cause, a tombstone with a Session stands for an expiry, and one without
// for a client's delete.
type Cause uint8

const (
	Closed Cause = iota + 1 // the client closed the session
	Reaped                  // a member removed an empty container or an expired TTL znode
)

// Record is the last word of one owner on one path: what it has there, or that it no longer has
// anything. Owners are sessions, and nobody, who owns all that is not ephemeral.
type Record struct {
	Path string
	// Epoch is the greatest Attached that was ever seen on this path. It leads the order: the
	// member that took a session over has the last word over a former host that does not know of
	// it, whatever that one writes.
	Epoch  uint64
	Clock  uint64 // hybrid logical: greater than that of everything its writer had seen
	Origin Origin // who wrote it
	Seq    uint64 // its number among the origin's records

	// Whole tells that Container, Aversion, ListChange and the fields from Ended on count. Release
	// 0.1.0 neither writes them nor passes them on. Small fields stand together: there are many records.
	Deleted, Whole bool
	// Container and TTL tell that it ends by itself when it has no children.
	Container bool
	Cause     Cause // of a tombstone
	Version   int32 // changes of the data since the creation, also in the tombstone
	Aversion  int32 // changes of ACL
	// ListChange counts how often Origin.Name has changed the parent's list of children, with this
	// record; 0: not by this one.
	ListChange uint32

	Data  []byte // nil is null
	Ctime int64  // milliseconds since the Unix epoch
	Mtime int64

	// Of an ephemeral, and of a tombstone that the end of a session or of a host left; Session is 0
	// for all others.
	Session  int64
	Timeout  int64  // of the session, milliseconds
	Host     Origin // the member that the session is attached to
	Attached uint64 // the clock at which it was

	// Ended is the session whose ephemeral a client deleted. Session is 0 then: so hosts do not
	// take it for the word of somebody who thought them dead.
	Ended int64
	// Created is the clock of the creation, also in the tombstone that ends what was created. It is
	// the rank among the candidates of a path.
	Created uint64
	Changed uint64      // the clock of the last change of the data
	TTL     int64       // milliseconds; 0: none
	ACL     []tiers.ACL // nil: everyone may do everything
}

// Compare orders records of one path and owner: the greater one wins.
func (r *Record) Compare(s *Record) int {
	return cmp.Or(cmp.Compare(r.Epoch, s.Epoch), cmp.Compare(r.Clock, s.Clock),
		r.Origin.Compare(s.Origin), cmp.Compare(r.Seq, s.Seq))
}

// Size is about how many bytes the record takes in a message.
func (r *Record) Size() int {
	n := len(r.Path) + len(r.Data) + len(r.Origin.Name) + len(r.Host.Name) + 125
	for _, a := range r.ACL {
		n += len(a.Who.Scheme) + len(a.Who.ID) + 8
	}
	return n
}

// Owner is the session whose last word this is; 0 is nobody's.
func (r *Record) Owner() int64 { return cmp.Or(r.Session, r.Ended) }

// Outranks tells whether r is shown rather than s if both are there.
func (r *Record) Outranks(s *Record) bool {
	return cmp.Or(cmp.Compare(r.created(), s.created()), cmp.Compare(r.Owner(), s.Owner())) > 0
}

// Clocks returns those of the creation and of the last change of the data.
func (r *Record) Clocks() (created, changed uint64) { return r.created(), r.changed() }

func (r *Record) created() uint64 {
	if r.Whole {
		return r.Created
	}
	return r.Clock
}

func (r *Record) changed() uint64 {
	if r.Whole && !r.Deleted {
		return r.Changed
	}
	return r.Clock
}

// steps counts what has happened to what r is about: its creation, the changes of its data, its
// end.
func (r *Record) steps() uint64 {
	if r.Deleted {
		return uint64(r.Version) + 2
	}
	return uint64(r.Version) + 1
}

// same tells whether two records are one: r may have been stripped, or passed on incompletely.
func (r *Record) same(s *Record) bool { return r.Seq == s.Seq && r.Origin == s.Origin }

// clearsPath tells whether r is a client's deletion of release 0.1.0, which ends whatever is less.
func (r *Record) clearsPath() bool { return r.Deleted && !r.Whole && r.Session == 0 }

// stripped is what is left of a record that has been superseded or forgotten, for the sake of its
// ListChange. To those who don't have what superseded it, it is an old tombstone.
func (r *Record) stripped() *Record {
	return &Record{Path: r.Path, Epoch: r.Epoch, Clock: r.Clock, Origin: r.Origin, Seq: r.Seq,
		Deleted: true, Whole: true, Ended: r.Owner(), Created: r.Created, Changed: r.Changed,
		ListChange: r.ListChange}
}
