package crdt

import (
	"cmp"
	"math"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Origin identifies one incarnation of a member, that is, one run between restarts. Each origin
// numbers its records 1, 2, 3 and so on.
type Origin struct {
	Name        string
	Incarnation uint64
}

// Compare orders origins by name and incarnation.
func (o Origin) Compare(p Origin) int {
	return cmp.Or(strings.Compare(o.Name, p.Name), cmp.Compare(o.Incarnation, p.Incarnation))
}

// Cause refines why a tombstone was written. Only [Stripped] affects merging, and the records
// stored by release 0.2.0 have no cause. Without one, a tombstone with a Session stands for an
// expiry, and one without for a client's delete. A member that repeats a client's delete gives its
// tombstone a cause too: Closed for an ephemeral znode, and Reaped for any other.
type Cause uint8

const (
	Closed Cause = iota + 1 // the client closed the session
	Reaped                  // a member removed an empty container or an expired TTL znode
)

// Stripped is the Cause of a record that has the form of a tombstone, but deletes nothing. It is
// the remainder of an obsolete record, whose ID it keeps, and only carries its writer's count of
// child list changes.
const Stripped Cause = math.MaxUint8

// Record is the state of one path for one owner: either a znode or a tombstone. The owner of an
// ephemeral znode is its session, and all other znodes have the owner 0.
type Record struct {
	Path string
	// Epoch is the time of the latest session attachment (see Attached) seen on this path. Records
	// are compared by Epoch first. The member that took over a session therefore wins over any
	// write by the session's previous member, which may be unaware of the takeover.
	Epoch  uint64
	Clock  uint64 // hybrid logical clock, greater than any that the writer had seen
	Origin Origin // the incarnation that wrote the record
	Seq    uint64 // sequence number among the origin's records

	// Deleted marks a tombstone. Whole means that all fields are valid. It is false if the record
	// was stored by release 0.1.0, which dropped Container, Aversion, ListChange and the fields
	// from Ended onward. The small fields are adjacent to minimize padding, because there are many
	// records.
	Deleted, Whole bool
	// Container marks a container znode. Like a znode with a TTL, it is deleted automatically when
	// it has no children.
	Container bool
	Cause     Cause // why a tombstone was written
	Version   int32 // number of data changes since creation, modulo 2³¹; kept in tombstones
	Aversion  int32 // number of ACL changes, modulo 2³¹
	// ListChange is the total number of changes that the member Origin.Name has made to the
	// parent's child list, including this record. It is 0 if this record did not change the list.
	ListChange uint32

	Data  []byte // nil is ZooKeeper's null, which differs from empty
	Ctime int64  // creation time, in milliseconds since the Unix epoch
	Mtime int64

	// Session and the next three fields are set in ephemeral znodes, and in the tombstones written
	// when their session ends or their host is lost. Session is 0 in all other records. The tombstone
	// of a client's delete keeps only Attached.
	Session  int64
	Timeout  int64  // the session timeout, in milliseconds
	Host     Origin // the member to which the session is attached
	Attached uint64 // hybrid clock of that attachment

	// Ended is the session that owned an ephemeral znode that a client deleted. It is set only in
	// that znode's tombstone, whose Session is 0. Otherwise the session's member would mistake the
	// tombstone for a wrongful expiry and restore the znode.
	Ended int64
	// Created is the hybrid clock of the znode's creation, and is kept in its tombstone. If several
	// owners have created the same path, clients see the most recently created record.
	Created uint64
	// Changed is the hybrid clock of the last data change. In a tombstone that repeats a client's
	// delete, it is the clock of that delete.
	Changed uint64
	TTL     int64       // time to live in milliseconds; 0 means none
	ACL     []tiers.ACL // nil means the open ACL
}

// Compare orders two records of the same path and owner. The greater record wins a merge.
func (r *Record) Compare(s *Record) int {
	return cmp.Or(cmp.Compare(r.Epoch, s.Epoch), cmp.Compare(r.Clock, s.Clock),
		r.Origin.Compare(s.Origin), cmp.Compare(r.Seq, s.Seq))
}

// Size estimates the encoded size of the record, in bytes.
func (r *Record) Size() int {
	n := len(r.Path) + len(r.Data) + len(r.Origin.Name) + len(r.Host.Name) + 125
	for _, a := range r.ACL {
		n += len(a.Who.Scheme) + len(a.Who.ID) + 8
	}
	return n
}

// Owner returns the session that the record belongs to, or 0 if the znode is not ephemeral.
func (r *Record) Owner() int64 { return cmp.Or(r.Session, r.Ended) }

// Outranks reports whether clients see r rather than s when two owners have created the same path.
// The more recently created record wins.
func (r *Record) Outranks(s *Record) bool {
	return cmp.Or(cmp.Compare(r.created(), s.created()), cmp.Compare(r.Owner(), s.Owner())) > 0
}

// Clocks returns the hybrid clocks of the znode's creation and of its last data change.
func (r *Record) Clocks() (created, changed uint64) { return r.created(), r.changed() }

func (r *Record) created() uint64 {
	if r.Whole {
		return r.Created
	}
	return r.Clock
}

func (r *Record) changed() uint64 {
	if r.Whole && !r.Deleted {
		return max(r.Created, r.Changed) // a restored znode can be created after its data
	}
	return r.Clock
}

// steps returns the number of events in the life of r's znode: its creation, each data change and,
// for a tombstone, its deletion.
func (r *Record) steps() uint64 {
	if r.Deleted {
		return uint64(r.Version) + 2
	}
	return uint64(r.Version) + 1
}

// same reports whether r and s are copies of the same write. One copy may lack fields, if it was
// reduced by Record.Strip or stored by release 0.1.0.
func (r *Record) same(s *Record) bool { return r.Seq == s.Seq && r.Origin == s.Origin }

// clearsPath reports whether r is a client's delete written by release 0.1.0. Such a delete removes
// every record of the path that sorts lower, regardless of its owner.
func (r *Record) clearsPath() bool { return r.Deleted && !r.Whole && r.Session == 0 }

// Strip returns a minimal copy of an obsolete record that preserves only its child list change
// count, which the parent's Cversion depends on; see [Stripped].
func (r *Record) Strip() *Record {
	return &Record{Path: r.Path, Epoch: r.Epoch, Clock: r.Clock, Origin: r.Origin, Seq: r.Seq,
		Deleted: true, Whole: true, Ended: r.Owner(), Created: r.Created, Changed: r.Changed,
		ListChange: r.ListChange, Cause: Stripped}
}
