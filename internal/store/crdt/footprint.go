package crdt

// recordOverhead is the approximate memory of a record's struct and index entries beyond its
// encoded size, in bytes.
const recordOverhead = 384

// The approximate memory of a child list change counter, and of the stripped record that it holds
// for each member, in bytes and without their paths.
const (
	counterOverhead  = 128
	strippedOverhead = 272
)

// maxUnchargedPath is the length of the longest path that a live parent's counter keeps for free.
const maxUnchargedPath = 256

// Footprint estimates the memory that r takes on a member, in bytes. It is 0 if r is nil.
func (r *Record) Footprint() int64 {
	if r == nil {
		return 0
	}
	size := int64(r.Size())
	return recordOverhead + size + size/8 // allocations are rounded up
}

// Footprint returns the total footprint of the records, including tombstones, of their distinct
// ACLs, and of the child list change counters that outlive their parents. Unlike the other methods,
// it is safe for concurrent use.
func (m *Map) Footprint() int64 { return m.footprint.Load() }

// charge updates the footprint when r replaces old, and makes r share its ACL with other records.
// Either may be nil. Each record is still charged for its encoded ACL, which the journal and the
// messages between members repeat.
func (m *Map) charge(r, old *Record) {
	before := m.acls.Bytes()
	if r != nil && r.ACL != nil {
		r.ACL = m.acls.Share(r.ACL)
	}
	if old != nil {
		m.acls.Release(old.ACL)
	}
	m.footprint.Add(r.Footprint() - old.Footprint() + m.acls.Bytes() - before)
}

// chargeCounter updates the footprint after a change to the records of parent, or to its child list
// change counter. The counter is charged only while parent has no live record. The number of the
// other counters is limited by that of the live records, which are charged themselves. Such a
// counter is charged only for long paths, which it keeps even after their znodes are deleted.
func (m *Map) chargeCounter(parent string) {
	c := m.children[parent]
	if c == nil {
		return
	}
	size := c.longPathBytes
	if r := m.Of(parent, 0); r == nil || r.Deleted {
		size = counterOverhead + int64(len(parent)) + int64(len(c.last))*strippedOverhead + c.pathBytes
	}
	if size != c.charged {
		m.footprint.Add(size - c.charged)
		c.charged = size
	}
}
