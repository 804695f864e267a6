package peernet

import (
	"io"
	"sync/atomic"
)

// Received returns the number of bytes that the client has read, including incomplete responses.
// It lets a caller distinguish a slow transfer from a stalled one.
func (c *Client) Received() int64 { return c.received.Load() }

// byteCount counts the bytes that its readers return.
type byteCount struct{ atomic.Int64 }

type countingReader struct {
	io.Reader
	count *byteCount
}

func (r countingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.count.Add(int64(n))
	return n, err
}
