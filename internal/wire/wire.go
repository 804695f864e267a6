// Package wire encodes the small records that members tell each other, so that members of other
// releases understand them.
//
// A message is one or more msgpack values. A record is a struct with the field
//
//	_msgpack struct{} `msgpack:",as_array"`
//
// and travels as the array of its exported fields, but for those with the tag "-". One that is
// longer than this program knows is read without its end; what a shorter one lacks is zero. So a
// record grows at its end, and a message by another value behind the last one.
//
// Release 0.1.0 refuses records of another length, and ignores further values. What it knows must
// not grow, then, before the cluster's level is above 0; new information goes into a further value.
package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// Marshal encodes a message.
func Marshal(values ...any) ([]byte, error) {
	var b bytes.Buffer
	enc := msgpack.GetEncoder()
	defer msgpack.PutEncoder(enc)
	enc.Reset(&b)
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			return nil, fmt.Errorf("encode %T: %w", v, err)
		}
	}
	return b.Bytes(), nil
}

// Append appends a message to b. Its numbers are as short as they can be; those of Marshal have the
// sizes of their types. On an error, what is behind b is of no use.
func Append(b []byte, values ...any) ([]byte, error) {
	a := appenders.Get().(*appender)
	defer appenders.Put(a)
	a.b = b
	var err error
	for _, v := range values {
		if err = a.enc.Encode(v); err != nil {
			err = fmt.Errorf("encode %T: %w", v, err)
			break
		}
	}
	b, a.b = a.b, nil
	return b, err
}

// appender is an encoder with what it has written.
type appender struct {
	enc *msgpack.Encoder
	b   []byte
}

var appenders = sync.Pool{New: func() any {
	a := new(appender)
	a.enc = msgpack.NewEncoder(a)
	a.enc.UseCompactInts(true)
	return a
}}

func (a *appender) Write(b []byte) (int, error) {
	a.b = append(a.b, b...)
	return len(b), nil
}

func (a *appender) WriteByte(c byte) error {
	a.b = append(a.b, c)
	return nil
}

// Unmarshal reads the values of a message into what the pointers point to. The first one must be
// there. Of the others those that are missing become zero; and what follows them is ignored.
func Unmarshal(b []byte, first any, more ...any) error { return unmarshal(b, nil, first, more) }

// UnmarshalKept is Unmarshal of a message that nobody changes any more: bytes that are most of it
// are not copied.
func UnmarshalKept(b []byte, first any, more ...any) error { return unmarshal(b, b, first, more) }

func unmarshal(b, kept []byte, first any, more []any) error {
	dec := msgpack.GetDecoder()
	defer msgpack.PutDecoder(dec)
	r := bytes.NewReader(b)
	dec.Reset(r)
	src := &source{dec, r, kept}
	if err := decode(src, first); err != nil {
		return err
	}
	for _, v := range more {
		if r.Len() == 0 {
			reflect.ValueOf(v).Elem().SetZero()
		} else if err := decode(src, v); err != nil {
			return err
		}
	}
	return nil
}

// source is a message that is read.
type source struct {
	*msgpack.Decoder

	left *bytes.Reader // what the Decoder has not read
	kept []byte        // all of it, of which the records may have parts; nil: they have copies
}

// bytes reads into a slice of bytes, when kept is known.
func (s *source) bytes(to reflect.Value) error {
	n, err := s.DecodeBytesLen()
	switch {
	case err != nil:
		return err
	case n < 0:
		to.SetZero()
		return nil
	case n > s.left.Len():
		return io.ErrUnexpectedEOF
	}
	at := len(s.kept) - s.left.Len()
	b := s.kept[at : at+n : at+n]
	if n < len(s.kept)/4*3 { // else the rest would be kept for little
		b = append(make([]byte, 0, n), b...)
	}
	to.SetBytes(b)
	_, err = s.left.Seek(int64(n), io.SeekCurrent)
	return err
}

const (
	// mostGrowth is how many times longer than their encoding records may be in memory. A field
	// takes one byte at least, and at most 24 when it is empty; less than that are records that
	// lack most of their fields, which nobody sends in large numbers.
	mostGrowth = 32
	// smallEnough is what records may take in any case, in bytes.
	smallEnough = 64 << 10
)

var errHollow = errors.New("the message contains too many empty records")

func decode(dec *source, to any) error {
	v := reflect.ValueOf(to)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return fmt.Errorf("decode into %T: want a pointer", to)
	}
	err := shapeOf(v.Type().Elem()).decode(dec, v.Elem())
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("decode %T: %w", to, err)
	}
	return nil
}

// shape is how a type is read.
type shape struct {
	fields []field // of a record
	record bool
	bytes  bool   // a slice of bytes
	elem   *shape // of another slice; else nil
}

type field struct {
	index int
	shape *shape
}

// shapes are those of the types that were read so far; they follow from the types.
var shapes sync.Map // reflect.Type to *shape

func shapeOf(t reflect.Type) *shape {
	if s, ok := shapes.Load(t); ok {
		return s.(*shape)
	}
	s := new(shape)
	switch t.Kind() {
	case reflect.Struct:
		mark, marked := t.FieldByName("_msgpack")
		if s.record = marked && mark.Tag.Get("msgpack") == ",as_array"; !s.record {
			break
		}
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() && f.Tag.Get("msgpack") != "-" {
				s.fields = append(s.fields, field{i, shapeOf(f.Type)})
			}
		}
	case reflect.Slice:
		if s.bytes = t.Elem().Kind() == reflect.Uint8; !s.bytes { // msgpack would believe in the length
			s.elem = shapeOf(t.Elem())
		}
	}
	shapes.Store(t, s)
	return s
}

func (s *shape) decode(dec *source, v reflect.Value) error {
	switch {
	case s.bytes && dec.kept != nil:
		return dec.bytes(v)
	case !s.record && s.elem == nil:
		return dec.Decode(v.Addr().Interface())
	}
	n, err := dec.DecodeArrayLen()
	if err != nil {
		return err
	}
	v.SetZero()
	if s.record {
		return s.decodeFields(dec, v, n)
	}
	before, size := dec.left.Len(), int(v.Type().Elem().Size())
	for i := range n { // it grows with what is there, not with what the length claims
		if i*size > smallEnough+mostGrowth*(before-dec.left.Len()) {
			return errHollow
		}
		if i == v.Cap() {
			v.Grow(min(n-i, max(i, 16)))
		}
		v.SetLen(i + 1)
		if err := s.elem.decode(dec, v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (s *shape) decodeFields(dec *source, v reflect.Value, n int) error {
	for i := range n {
		if i >= len(s.fields) {
			return skip(dec, n-i)
		}
		if err := s.fields[i].shape.decode(dec, v.Field(s.fields[i].index)); err != nil {
			return err
		}
	}
	return nil
}

// skip passes over n values, without a call for each level of what is nested.
func skip(dec *source, n int) error {
	for ; n > 0; n-- {
		c, err := dec.PeekCode()
		if err != nil {
			return err
		}
		inside := 0
		switch {
		case msgpcode.IsFixedArray(c), c == msgpcode.Array16, c == msgpcode.Array32:
			inside, err = dec.DecodeArrayLen()
		case msgpcode.IsFixedMap(c), c == msgpcode.Map16, c == msgpcode.Map32:
			inside, err = dec.DecodeMapLen()
			inside *= 2
		default:
			err = dec.Skip()
		}
		if err != nil {
			return err
		}
		n += inside
	}
	return nil
}
