package keyindex

import (
	"net"
	"sync/atomic"
)

// Meter counts the bytes of connections, in both directions. It is safe for concurrent use.
type Meter struct{ bytes atomic.Int64 }

// Bytes returns the total so far, including that of closed connections.
func (m *Meter) Bytes() int64 { return m.bytes.Load() }

// Count wraps the result of a Dial or an Accept.
func (m *Meter) Count(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return &meteredConn{c, m}, nil
}

type meteredConn struct {
	net.Conn
	meter *Meter
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.meter.bytes.Add(int64(n))
	return n, err
}

func (c *meteredConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.meter.bytes.Add(int64(n))
	return n, err
}
