package crdt

import "maps"

// Cursor pages through the records that one map has and another is missing, in deltas of bounded
// size. The source map may have gaps in an origin's sequence numbers, and may change between
// deltas. Having transferred a sequence number therefore does not imply that the receiver has all
// lower ones, and the cursor tracks the two separately.
type Cursor struct {
	known  Vector // the sequence numbers up to which the receiver has every record
	passed Vector // the highest sequence numbers transferred so far
}

// NewCursor returns a cursor for a receiver whose version vector is v.
func NewCursor(v Vector) *Cursor { return &Cursor{known: v.Join(nil), passed: make(Vector)} }

// At returns the version vector to pass to [Map.Delta] to get the next page of records.
func (c *Cursor) At() Vector {
	v := maps.Clone(c.known)
	for o, n := range c.passed {
		v[o] = max(v[o], n)
	}
	return v
}

// Pass advances the cursor past one page of records that [Map.Delta] returned. It returns the
// page's version vector, without any origin whose earlier records the receiver may still be
// missing. The receiver should pass these vectors to [Map.Learn] only after merging the last page,
// because they can cover a superseded record whose successor is on a later one.
func (c *Cursor) Pass(rs []*Record, upTo Vector) Vector {
	learn := make(Vector, len(upTo))
	for o, n := range upTo {
		if c.passed[o] <= c.known[o] {
			learn[o] = n
		}
	}
	for o, n := range learn {
		c.known[o] = max(c.known[o], n)
	}
	for _, r := range rs {
		c.passed[r.Origin] = max(c.passed[r.Origin], r.Seq)
	}
	return learn
}
