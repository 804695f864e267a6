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

// Footprint estimates the memory that r takes on a member, in bytes. It is 0 if r is nil.
func (r *Record) Footprint() int64 {
	if r == nil {
		return 0
	}
	size := int64(r.Size())
	return recordOverhead + size + size/8 // allocations are rounded up
}

// Footprint returns the total footprint of the records, including tombstones, and of the child
// list change counters that outlive their parents. Unlike the other methods, it is safe for
// concurrent use.
func (m *Map) Footprint() int64 { return m.footprint.Load() }

// chargeCounter updates the footprint after a change to the records of parent, or to its child list
// change counter. The counter is charged only while parent has no live record. The number of the
// other counters is limited by that of the live records, which are charged themselves.
func (m *Map) chargeCounter(parent string) {
	c := m.children[parent]
	if c == nil {
		return
	}
	var size int64
	if r := m.Of(parent, 0); r == nil || r.Deleted {
		size = counterOverhead + int64(len(parent))
		for _, last := range c.last {
			size += strippedOverhead + int64(len(last.Path))
		}
	}
	if size != c.charged {
		m.footprint.Add(size - c.charged)
		c.charged = size
	}
}
