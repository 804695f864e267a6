package zkclient

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/strata-coord/strata/internal/jute"
)

// maxFrame limits the size of a frame from the server, in bytes.
const maxFrame = 64 << 20

// Request returns the body of a request frame: the header, followed by record.
func Request(xid int32, op jute.Opcode, record []byte) []byte {
	h := jute.RequestHeader{Xid: xid, Op: op}
	return append(h.Append(nil), record...)
}

// Frames prefixes each body with its length and concatenates the results.
func Frames(bodies ...[]byte) []byte {
	var b []byte
	for _, body := range bodies {
		b = append(jute.AppendInt(b, int32(len(body))), body...)
	}
	return b
}

// ReadFrame reads one frame and returns its body.
func ReadFrame(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxFrame {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, maxFrame)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return b, err
}

// ReadMessage reads one reply or watch event, and returns its header and the record after it.
func ReadMessage(r io.Reader) (h jute.ReplyHeader, record []byte, err error) {
	b, err := ReadFrame(r)
	if err != nil {
		return h, nil, err
	}
	d := jute.NewDecoder(b)
	if err := h.Decode(d); err != nil {
		return h, nil, err
	}
	return h, b[len(b)-d.Len():], nil
}

// Handshake sends a connect request and reads the response. A nil password is sent as zeros.
func Handshake(rw io.ReadWriter, q jute.ConnectRequest) (jute.ConnectResponse, error) {
	var r jute.ConnectResponse
	if q.Password == nil {
		q.Password = make([]byte, jute.PasswordLen)
	}
	if _, err := rw.Write(Frames(q.Append(nil))); err != nil {
		return r, err
	}
	b, err := ReadFrame(rw)
	if err != nil {
		return r, err
	}
	err = r.Decode(jute.NewDecoder(b))
	return r, err
}
