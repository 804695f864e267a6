package protocol

import (
	"errors"
	"io"
	"sync"
)

const (
	// ServerBuffer and ClientBuffer are the sizes of the read buffer of an idle connection. A
	// member has many mostly idle connections, so its buffer fits only a heartbeat or a short
	// request. An agent has few connections, which carry change feeds, so its buffer is larger.
	ServerBuffer, ClientBuffer = 128, 4 << 10
	// busyBuffer is the size of the pooled buffer that is used during a burst.
	busyBuffer = 16 << 10
)

var busyBuffers = sync.Pool{New: func() any { return new([busyBuffer]byte) }}

// reader is a buffered reader that holds only a small buffer while the connection is idle. It is
// not safe for concurrent use.
type reader struct {
	from       io.Reader
	beforeWait func()            // see Link.BeforeWait; may be nil
	idle       []byte            // the small buffer used while the connection is idle
	busy       *[busyBuffer]byte // nil while idle is in use
	left       []byte            // unconsumed bytes of the current buffer
	full       bool              // the last read filled the buffer, so more data is likely
}

func newReader(from io.Reader, size int) *reader {
	return &reader{from: from, idle: make([]byte, size)}
}

// next returns the next n bytes, which are valid until the next call. Unless they are already
// buffered, n must be less than len(idle). It returns io.EOF at the end of the stream, or
// io.ErrUnexpectedEOF if fewer than n bytes remain.
func (in *reader) next(n int) ([]byte, error) {
	for len(in.left) < n {
		if err := in.fill(); err != nil {
			if errors.Is(err, io.EOF) && len(in.left) > 0 {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	b := in.left[:n]
	in.left = in.left[n:]
	return b, nil
}

// Read implements io.Reader.
func (in *reader) Read(b []byte) (int, error) {
	if len(in.left) == 0 {
		if len(b) >= busyBuffer || !in.full && len(b) >= len(in.idle) {
			in.full = false
			return in.receive(b)
		}
		if err := in.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(b, in.left)
	in.left = in.left[n:]
	return n, nil
}

// fill reads more data from the connection and appends it to the unconsumed bytes. Those bytes must
// fit in the small buffer that is used while the connection is idle.
func (in *reader) fill() error {
	was := in.busy
	switch {
	case !in.full:
		in.busy = nil
	case was == nil:
		in.busy = busyBuffers.Get().(*[busyBuffer]byte)
	}
	buffer := in.idle
	if in.busy != nil {
		buffer = in.busy[:]
	}
	kept := copy(buffer, in.left)
	if was != nil && in.busy == nil {
		busyBuffers.Put(was)
	}
	n, err := in.receive(buffer[kept:])
	in.left, in.full = buffer[:kept+n], kept+n == len(buffer)
	if n > 0 {
		return nil // the next read returns the error again
	}
	return err
}

// receive reads from the connection, which may block.
func (in *reader) receive(b []byte) (int, error) {
	if in.beforeWait != nil {
		in.beforeWait()
	}
	return in.from.Read(b)
}
