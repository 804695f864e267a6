package jute

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Errors for malformed records.
var (
	ErrShort  = errors.New("the ZooKeeper protocol record is truncated")
	ErrLength = errors.New("a length in the ZooKeeper protocol record is out of range")
	ErrNull   = errors.New("a required field of the ZooKeeper protocol record is null")
	ErrOp     = errors.New("the multi request contains an operation that a multi does not allow")
)

// Decoder reads primitives from the start of a byte slice. It keeps the first error, and returns
// zero values from then on, so callers decode a whole record and then check Err. It ignores bytes
// after the record.
type Decoder struct {
	b   []byte
	err error
}

// NewDecoder returns a Decoder that reads from b. The byte slices that it returns alias b.
func NewDecoder(b []byte) *Decoder { return &Decoder{b: b} }

// Err returns the first error.
func (d *Decoder) Err() error { return d.err }

// Len returns how many bytes are left.
func (d *Decoder) Len() int { return len(d.b) }

func (d *Decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.b = nil
}

// take returns the next n bytes, or nil after an error.
func (d *Decoder) take(n int) []byte {
	if n > len(d.b) {
		d.fail(ErrShort)
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

func (d *Decoder) Int() int32 {
	if v := d.take(4); v != nil {
		return int32(binary.BigEndian.Uint32(v))
	}
	return 0
}

func (d *Decoder) Long() int64 {
	if v := d.take(8); v != nil {
		return int64(binary.BigEndian.Uint64(v))
	}
	return 0
}

func (d *Decoder) Bool() bool {
	v := d.take(1)
	return v != nil && v[0] != 0
}

// length reads a length prefix, where -1 means null. It fails unless the remaining input can hold
// that many elements of the given minimum size.
func (d *Decoder) length(size int) int {
	n := int(d.Int())
	if n < -1 || n > len(d.b)/size {
		d.fail(fmt.Errorf("%w: %d", ErrLength, n))
	}
	if d.err != nil {
		return -1
	}
	return n
}

// Buffer reads a length-prefixed buffer, which aliases the input. It returns nil for null, and a
// non-nil empty slice for an empty buffer.
func (d *Decoder) Buffer() []byte {
	n := d.length(1)
	if n < 0 {
		return nil
	}
	return d.take(n)
}

// String reads a string that may not be null.
func (d *Decoder) String() string {
	v := d.Buffer()
	if v == nil {
		d.fail(ErrNull)
	}
	return string(v)
}

// NullString is a string or null.
type NullString struct {
	S     string
	Valid bool // false if the string is null
}

// NullString reads a string that may be null.
func (d *Decoder) NullString() NullString {
	v := d.Buffer()
	return NullString{S: string(v), Valid: v != nil}
}

// count reads the length of a vector, and checks it against the given minimum size of an element.
// -1 means null. As in ZooKeeper, smaller numbers mean 0.
func (d *Decoder) count(size int) int {
	n := int(d.Int())
	switch {
	case n > len(d.b)/size:
		d.fail(fmt.Errorf("%w: %d", ErrLength, n))
	case n < -1:
		n = 0
	}
	if d.err != nil {
		return -1
	}
	return n
}

// Strings reads a vector of non-null strings. It returns nil for a null vector.
func (d *Decoder) Strings() []string {
	n := d.count(4)
	if n < 0 {
		return nil
	}
	vs := make([]string, n)
	for i := range vs {
		vs[i] = d.String()
	}
	if d.err != nil {
		return nil
	}
	return vs
}
