package peernet

import (
	"io"
	"sync/atomic"
)

// Received returns the number of bytes that the client has read, including incomplete responses.
// It lets a caller distinguish a slow transfer from a stalled one.
func (c *Client) Received() int64 { return c.received.Load() }

// countingReader counts the bytes that it returns.
type countingReader struct {
	io.Reader
	count *atomic.Int64
}

func (r countingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.count.Add(int64(n))
	return n, err
}
