package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Log entries use standard msgpack, with a hand-written encoder and a zero-copy decoder. Every
// member decodes entries of up to 4,000 transactions, and reflection would cost more than applying
// them.

func appendArray(b []byte, n int) []byte {
	switch {
	case n < 16:
		return append(b, 0x90|byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xdc), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, 0xdd), uint32(n))
}

// appendFlag appends a boolean as the integer 1 or 0.
func appendFlag(b []byte, set bool) []byte {
	if set {
		return appendUint(b, 1)
	}
	return appendUint(b, 0)
}

func appendUint(b []byte, v uint64) []byte {
	switch {
	case v < 128:
		return append(b, byte(v))
	case v <= math.MaxUint8:
		return append(b, 0xcc, byte(v))
	case v <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(v))
	case v <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), v)
}

func appendInt(b []byte, v int64) []byte {
	switch {
	case v >= 0:
		return appendUint(b, uint64(v))
	case v >= -32:
		return append(b, byte(v))
	case v >= math.MinInt8:
		return append(b, 0xd0, byte(v))
	case v >= math.MinInt16:
		return binary.BigEndian.AppendUint16(append(b, 0xd1), uint16(v))
	case v >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(b, 0xd2), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
}

func appendString(b []byte, s string) []byte {
	n := len(s)
	switch {
	case n < 32:
		b = append(b, 0xa0|byte(n))
	case n <= math.MaxUint8:
		b = append(b, 0xd9, byte(n))
	case n <= math.MaxUint16:
		b = binary.BigEndian.AppendUint16(append(b, 0xda), uint16(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(n))
	}
	return append(b, s...)
}

func appendNil(b []byte) []byte { return append(b, 0xc0) }

// appendBytes encodes a byte slice. It preserves the difference between nil and empty.
func appendBytes(b, v []byte) []byte {
	if v == nil {
		return appendNil(b)
	}
	return append(appendBytesHeader(b, len(v)), v...)
}

// appendBytesHeader appends the header of a byte string of length n.
func appendBytesHeader(b []byte, n int) []byte {
	switch {
	case n <= math.MaxUint8:
		b = append(b, 0xc4, byte(n))
	case n <= math.MaxUint16:
		b = binary.BigEndian.AppendUint16(append(b, 0xc5), uint16(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xc6), uint32(n))
	}
	return b
}

var errMalformed = errors.New("malformed msgpack")

// reader decodes msgpack from b, and accepts every valid encoding of the requested type. The first
// error is sticky, and all later reads return zero values. Returned byte slices alias b.
type reader struct {
	b   []byte
	err error

	// The following fields let the transactions of a batch share allocations; see reader.txn.
	txns   []tiers.Txn      // zeroed memory for the next batches
	ops    []tiers.Op       // zeroed memory for the next ops
	caller []tiers.Identity // the most recently decoded caller
	raw    []byte           // encoding of caller
	paths  *strings.Builder // memory for the next paths, or nil; see reader.path
}

func (r *reader) fail(problem string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: invalid MessagePack: %s, with %d bytes left",
			errMalformed, problem, len(r.b))
	}
	r.b = nil
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.fail("unexpected end of input")
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.fail("unexpected end of input")
		return 0
	}
	c := r.b[0]
	r.b = r.b[1:]
	return c
}

// big reads a big-endian integer of n bytes, where n is at most 8.
func (r *reader) big(n uint64) (v uint64) {
	if b := r.b; len(b) >= 8 {
		r.b = b[n:]
		return binary.BigEndian.Uint64(b) >> (64 - 8*n)
	}
	for _, c := range r.take(n) {
		v = v<<8 | uint64(c)
	}
	return v
}

// array reads the length of an array, given the minimum encoded size of an element. It rejects a
// length that the remaining input could not hold, so malicious input can allocate only a small
// multiple of its own size.
func (r *reader) array(minElementSize int) int {
	c := r.byte()
	var n uint64
	switch {
	case c>>4 == 9:
		n = uint64(c & 15)
	case c == 0xdc:
		n = r.big(2)
	case c == 0xdd:
		n = r.big(4)
	default:
		r.fail("expected an array")
		return 0
	}
	if n*uint64(minElementSize) > uint64(len(r.b)) { // n has at most 32 bits
		r.fail("array length exceeds the input")
		return 0
	}
	return int(n)
}

// fields reads an array header and fails unless the array has exactly the expected number of
// elements.
func (r *reader) fields(want int) {
	if n := r.array(1); r.err == nil && n != want {
		r.fail("wrong number of fields")
	}
}

// absent consumes the next value if it is nil, and reports whether it was.
func (r *reader) absent() bool {
	if len(r.b) > 0 && r.b[0] == 0xc0 {
		r.b = r.b[1:]
		return true
	}
	return false
}

// end fails if any input remains.
func (r *reader) end() {
	if r.err == nil && len(r.b) > 0 {
		r.fail("unexpected trailing data")
	}
}

func (r *reader) uint() uint64 {
	switch c := r.byte(); {
	case c < 0x80:
		return uint64(c)
	case c >= 0xcc && c <= 0xcf:
		return r.big(1 << (c - 0xcc))
	}
	r.fail("expected an unsigned integer")
	return 0
}

func (r *reader) int() int64 {
	switch c := r.byte(); {
	case c < 0x80:
		return int64(c)
	case c >= 0xe0:
		return int64(int8(c))
	case c >= 0xcc && c <= 0xcf:
		v := r.big(1 << (c - 0xcc))
		if v > math.MaxInt64 {
			r.fail("number too large")
			return 0
		}
		return int64(v)
	case c == 0xd0:
		return int64(int8(r.big(1)))
	case c == 0xd1:
		return int64(int16(r.big(2)))
	case c == 0xd2:
		return int64(int32(r.big(4)))
	case c == 0xd3:
		return int64(r.big(8))
	}
	r.fail("expected an integer")
	return 0
}

func (r *reader) int32() int32 {
	v := r.int()
	if v != int64(int32(v)) {
		r.fail("number out of range")
		return 0
	}
	return int32(v)
}

// small reads an unsigned integer that must fit in a byte.
func (r *reader) small() uint8 {
	v := r.uint()
	if v > math.MaxUint8 {
		r.fail("number out of range")
		return 0
	}
	return uint8(v)
}

func (r *reader) uint32() uint32 {
	v := r.uint()
	if v > math.MaxUint32 {
		r.fail("number out of range")
		return 0
	}
	return uint32(v)
}

func (r *reader) string() string { return string(r.text()) }

// text reads a string as a byte slice that aliases the input.
func (r *reader) text() []byte {
	c := r.byte()
	var n uint64
	switch {
	case c>>5 == 5:
		n = uint64(c & 31)
	case c >= 0xd9 && c <= 0xdb:
		n = r.big(1 << (c - 0xd9))
	default:
		r.fail("expected a string")
		return nil
	}
	return r.take(n)
}

func (r *reader) bytes() []byte {
	c := r.byte()
	switch {
	case c == 0xc0:
		return nil
	case c >= 0xc4 && c <= 0xc6:
		return r.take(r.big(1 << (c - 0xc4)))
	}
	r.fail("expected a byte string")
	return nil
}

// identity reads a byte string of exactly 16 bytes into id.
func (r *reader) identity(id *[16]byte) {
	if b := r.bytes(); len(b) == len(id) {
		copy(id[:], b)
	} else {
		r.fail("expected a 16-byte ID")
	}
}
