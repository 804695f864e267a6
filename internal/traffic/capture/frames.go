package capture

import (
	"encoding/binary"
)

const (
	// keptBytes is how much of each message is buffered for decoding. It exceeds any realistic path
	// length.
	keptBytes = 4096
	// maxFrameSize is the largest length prefix that is accepted as the start of a message.
	maxFrameSize = 128 << 20
)

// frames splits one direction of a connection into length-prefixed messages. It keeps only the
// first keptBytes of each.
type frames struct {
	head  []byte // the 4-byte length prefix and the buffered part of the body
	size  int    // length of the body, valid once head contains the prefix
	left  int    // body bytes that have not arrived yet
	first bool   // the next message is the first one of the connection
	lost  bool   // the message boundary is unknown; the next packet may start a message
}

// begin resets the parser for the first byte of a new connection.
func (f *frames) begin() { *f = frames{head: f.head[:0], first: true} }

// lose discards the current message after a gap or a decoding failure.
func (f *frames) lose() { *f = frames{head: f.head[:0], lost: true} }

// take consumes data up to the end of the current message. It returns the remaining bytes and
// whether the message is complete.
func (f *frames) take(data []byte) (rest []byte, whole bool) {
	if f.lost || len(f.head) >= 4 && f.left == 0 {
		f.head, f.lost = f.head[:0], false
	}
	for len(f.head) < 4 {
		if len(data) == 0 {
			return nil, false
		}
		f.head, data = append(f.head, data[0]), data[1:]
		if len(f.head) < 4 {
			continue
		}
		f.size = int(int32(binary.BigEndian.Uint32(f.head)))
		if f.size < 0 || f.size > maxFrameSize {
			f.left = 0
			return nil, true // the length is invalid, so decoding the empty body will fail
		}
		f.left = f.size
	}
	n := min(len(data), f.left)
	f.head = append(f.head, data[:min(n, keptBytes+4-len(f.head))]...)
	f.left -= n
	return data[n:], f.left == 0
}

// body returns the buffered part of the message body.
func (f *frames) body() []byte { return f.head[4:] }

// encrypted reports whether the message starts like a TLS handshake.
func (f *frames) encrypted() bool { return f.head[0] == 0x16 && f.head[1] == 3 }
