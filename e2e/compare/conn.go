package compare

import (
	"net"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// clientConn is one client connection of a story.
type clientConn struct {
	nc      net.Conn
	frames  chan []byte // closed when the connection closes
	pending []request   // requests without a response
	unsent  []byte
	// the connection is closed or has timed out
	finished bool
	closing  bool // the last response precedes a disconnect
	unframed bool // a partial frame was sent, so no request can follow
	xid      int32
	last     int64 // highest zxid of any response
}

func (c *clientConn) queue(body []byte) {
	start := len(c.unsent)
	c.unsent = jute.EndFrame(append(jute.BeginFrame(c.unsent), body...), start)
}

func (c *clientConn) flush() error {
	b := c.unsent
	c.unsent = nil
	_, err := c.nc.Write(b)
	return err
}

// next returns the next frame. It returns false after the timeout or if the connection is closed.
func (c *clientConn) next(responseTimeout time.Duration) (body []byte, ok bool) {
	t := time.NewTimer(responseTimeout)
	defer t.Stop()
	select {
	case body, ok = <-c.frames:
		c.finished = c.finished || !ok
	case <-t.C:
	}
	return body, ok
}

// read receives frames until either side closes the connection.
func (c *clientConn) read() {
	defer close(c.frames)
	for {
		body, err := zkclient.ReadFrame(c.nc)
		if err != nil {
			return
		}
		c.frames <- body
	}
}
