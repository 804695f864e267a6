package zkcompat

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/strata-coord/strata/zkcompat/jute"
)

// readAhead is the state with which a paused connection keeps receiving requests; see [replyFlow].
// That lets its pings through. It also keeps a client such as kazoo from deadlocking, which reads
// no reply while its write of a request is blocked.
//
// The reader polls, because it also waits for the connection's budget. It buffers up to maxCost
// bytes, as much as it could otherwise have in flight. Beyond that, the session depends on
// startKeepalive.
type readAhead struct {
	due     time.Duration // the connection's age at the next poll
	charged int           // the bytes of buffered requests that are charged to srv.memory
	closes  bool          // the client has sent closeSession
}

const (
	readAheadInterval = 50 * time.Millisecond
	readAheadChunk    = 16 << 10
)

// opcodeOf returns the opcode of a request whose size has been checked.
func opcodeOf(body []byte) jute.Opcode { return jute.Opcode(int32(binary.BigEndian.Uint32(body[4:]))) }

// receiveAhead appends the available input to b, which starts at a frame that has not been handled.
// It answers and removes the pings, and returns the result. read must not wait for input. Its
// errors are left for the reader to find after the buffered requests.
func (c *conn) receiveAhead(b []byte, read func([]byte) (int, error)) []byte {
	for err := error(nil); err == nil && len(b) < maxCost; {
		if len(b) >= freeBytes && c.srv.memory.inUse() > c.srv.memory.limit/2 {
			break // leave the rest for large requests, which cannot evict this memory
		}
		var n int
		b = slices.Grow(b, readAheadChunk)
		n, err = read(b[len(b) : len(b)+readAheadChunk])
		b = b[:len(b)+n]
		c.chargeReadAhead(len(b))
	}
	return c.answerPings(b)
}

// answerPings answers the pings among the frames in b, and returns b without them. It also records
// whether they include closeSession.
func (c *conn) answerPings(b []byte) []byte {
	kept, rest := b[:0], b
	for len(rest) >= 4 {
		n := int(int32(binary.BigEndian.Uint32(rest)))
		if n < jute.RequestHeaderLen || n > len(rest)-4 {
			break
		}
		switch frame := rest[:4+n]; {
		case n == jute.RequestHeaderLen && opcodeOf(frame[4:]) == jute.OpPing:
			c.receivedAt = time.Now()
			c.lease.Load().touch(c, true)
			c.srv.totals.received.Add(1)
			c.out.ping()
		case opcodeOf(frame[4:]) == jute.OpCloseSession:
			flowOf(c).ahead.closes = true
			fallthrough
		default:
			kept = append(kept, frame...)
		}
		rest = rest[4+n:]
	}
	return append(kept, rest...)
}

// chargeReadAhead records that the reader has buffered n bytes of requests. Sizes up to freeBytes
// are not counted.
func (c *conn) chargeReadAhead(n int) {
	if n <= freeBytes {
		n = 0
	}
	if f := flowOf(c); f != nil && n != f.ahead.charged {
		c.srv.memory.pin(n - f.ahead.charged)
		f.ahead.charged = n
	}
}
