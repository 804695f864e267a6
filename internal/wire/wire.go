// Package wire encodes the messages that members exchange, in a format that stays compatible
// between releases.
//
// A message is a sequence of one or more msgpack values. A record is a struct with the field
//
//	_msgpack struct{} `msgpack:",as_array"`
//
// and is encoded as an array of its exported fields, except those tagged "-". When decoding, extra
// trailing fields are ignored and missing ones are set to zero. To extend a record, append a field.
// To extend a message, append a value. Frequent records implement [Record], which avoids
// reflection.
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

// Append appends an encoded message to b. Unlike Marshal, it encodes integers in their most compact
// form. After an error, the appended bytes are invalid.
func Append(b []byte, values ...any) ([]byte, error) {
	a := appenders.Get().(*appender)
	defer appenders.Put(a)
	a.b = b
	var err error
	for _, v := range values {
		if r, ok := v.(Record); ok {
			c := Encoder(a.b)
			r.Code(&c)
			a.b = c.b
		} else if err = a.enc.Encode(v); err != nil {
			err = fmt.Errorf("encode %T: %w", v, err)
			break
		}
	}
	b, a.b = a.b, nil
	return b, err
}

// appender is a pooled msgpack encoder that appends to a byte slice.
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

// Unmarshal decodes the values of a message into the given pointers. The first value is required.
// Later values are set to zero if they are missing, and extra values are ignored.
func Unmarshal(b []byte, first any, more ...any) error { return unmarshal(b, false, first, more) }

// UnmarshalKept is like Unmarshal, but a byte slice that makes up most of the message aliases b
// instead of being copied. The caller must not modify b afterwards.
func UnmarshalKept(b []byte, first any, more ...any) error {
	return unmarshal(b, true, first, more)
}

func unmarshal(b []byte, kept bool, first any, more []any) error {
	dec := msgpack.GetDecoder()
	defer msgpack.PutDecoder(dec)
	r := bytes.NewReader(b)
	dec.Reset(r)
	src := &source{dec, r, b, kept}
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

// source is the state of a message being decoded.
type source struct {
	*msgpack.Decoder

	left *bytes.Reader // the input that the Decoder has not read yet
	all  []byte        // the whole message
	kept bool          // decoded slices may alias the message
}

// record decodes a Record, which must be zero.
func (s *source) record(r Record) error {
	c := Decoder(s.all)
	c.at, c.kept = len(s.all)-s.left.Len(), s.kept
	r.Code(&c)
	if c.err != nil {
		return c.err
	}
	_, err := s.left.Seek(int64(c.at), io.SeekStart)
	return err
}

// bytes decodes a byte slice. For UnmarshalKept, a large result may share memory with the input
// message.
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
	at := len(s.all) - s.left.Len()
	b := s.all[at : at+n : at+n]
	if !s.kept || n < len(s.all)/4*3 { // a smaller slice must not pin the whole message
		b = append(make([]byte, 0, n), b...)
	}
	to.SetBytes(b)
	_, err = s.left.Seek(int64(n), io.SeekCurrent)
	return err
}

const (
	// maxExpansion limits the ratio of a decoded slice's memory to its encoded size. An empty field
	// takes at least one byte on the wire and at most 24 in memory. Only many records that omit
	// most of their fields exceed the limit, and no real peer sends those.
	maxExpansion = 32
	// expansionAllowance is the memory in bytes that a decoded slice may use regardless of
	// maxExpansion.
	expansionAllowance = 64 << 10
)

var errExcessiveExpansion = errors.New("cannot decode the peer's message: it contains too many empty records")

func decode(dec *source, to any) error {
	v := reflect.ValueOf(to)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return fmt.Errorf("decode into %T: want a pointer", to)
	}
	var err error
	if r, ok := to.(Record); ok {
		v.Elem().SetZero()
		err = dec.record(r)
	} else {
		err = shapeOf(v.Type().Elem()).decode(dec, v.Elem())
	}
	if err != nil {
		return fmt.Errorf("decode %T: %w", to, truncated(err))
	}
	return nil
}

// truncated converts io.EOF, which callers would mistake for the end of their stream.
func truncated(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// shape is the cached decoding plan for a type.
type shape struct {
	fields []field // the encoded fields, if the type is a record
	record bool
	bytes  bool   // the type is a byte slice
	elem   *shape // the element shape of any other slice type, or nil
}

type field struct {
	index int
	shape *shape
}

// shapes caches the shape of each type that has been decoded.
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
		if s.bytes = t.Elem().Kind() == reflect.Uint8; !s.bytes { // msgpack would trust the length
			s.elem = shapeOf(t.Elem())
		}
	}
	shapes.Store(t, s)
	return s
}

func (s *shape) decode(dec *source, v reflect.Value) error {
	switch {
	case s.bytes: // msgpack would allocate the declared length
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
	for i := range n { // grow as elements arrive, because the declared length is untrusted
		if i*size > expansionAllowance+maxExpansion*(before-dec.left.Len()) {
			return errExcessiveExpansion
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
			return skip(dec.Decoder, n-i)
		}
		if err := s.fields[i].shape.decode(dec, v.Field(s.fields[i].index)); err != nil {
			return err
		}
	}
	return nil
}

// skip discards n values. It is iterative, so deep nesting cannot overflow the stack.
func skip(dec *msgpack.Decoder, n int) error {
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
