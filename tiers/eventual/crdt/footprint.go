package crdt

// recordOverhead is the approximate memory of a record's struct and index entries beyond its
// encoded size, in bytes.
const recordOverhead = 384

// Footprint estimates the memory that r takes on a member, in bytes. It is 0 if r is nil.
func (r *Record) Footprint() int64 {
	if r == nil {
		return 0
	}
	size := int64(r.Size())
	return recordOverhead + size + size/8 // allocations are rounded up
}

// Footprint returns the total footprint of the records, including tombstones. Unlike the other
// methods, it is safe for concurrent use.
func (m *Map) Footprint() int64 { return m.footprint.Load() }
