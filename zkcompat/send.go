package zkcompat

import (
	"fmt"
	"io"
	"slices"
)

const (
	// What a pooled sender keeps at most.
	keptBytes, keptItems = 64 << 10, 256
	// maxBatches is how many batches are sent on one connection before others get their turn.
	maxBatches = 4
	// largeReply is the size from which a reply's memory is reserved before it is encoded.
	largeReply = 256 << 10
)

// sender sends on a connection whose output its goroutine has claimed. Each use is one claim, or a
// part of one.
type sender struct {
	conn  *conn // nil in the pool
	batch []item
	buf   []byte
	large []large  // data that goes between the bytes of buf
	list  [][]byte // reused by pieces
	// write writes the beginning of now with one system call, without waiting. It sets n to the
	// bytes written, which may be 0.
	write func(fd uintptr) bool
	now   []byte
	n     int
	err   error

	held int // the part of buf that srv.memory has been told of, in bytes
}

// large is a znode's data that is sent without being copied. It belongs before buf[at].
type large struct {
	at   int
	data []byte
}

func newSender() any {
	q := new(sender)
	q.write = q.once
	return q
}

// pieces returns the encoded bytes in order. The result is valid until the next call.
func (q *sender) pieces() [][]byte {
	q.list = q.list[:0]
	from := 0
	for _, x := range q.large {
		q.list = append(q.list, q.buf[from:x.at], x.data)
		from = x.at
	}
	q.list = append(q.list, q.buf[from:])
	return q.list
}

// hold tells srv.memory that buf takes n bytes.
func (q *sender) hold(n int) {
	if n <= uncounted {
		n = 0
	}
	if n > 0 || q.held > 0 {
		q.conn.srv.memory.hold(q.conn, n-q.held)
		q.held = n
	}
}

// send sends what is due, without waiting for the client. The caller has claimed c.out.
func (c *conn) send() {
	q := c.srv.writers.sender(c)
	defer q.putAway()
	q.send()
}

// send sends what is due. A goroutine of its own writes what the socket does not take at once.
func (q *sender) send() {
	for sent := 0; sent < maxBatches; sent += max(1, len(q.buf)/batchBytes) + len(q.large) {
		if !q.encode() {
			return
		}
		rest := q.pieces()
		for len(rest) > 0 {
			q.now, q.n, q.err = rest[0], 0, nil
			q.try()
			if q.err != nil {
				q.broken(q.err)
				return
			}
			if q.n < len(q.now) {
				rest[0] = q.now[q.n:]
				q.slowly(rest)
				return
			}
			rest = rest[1:]
		}
	}
	q.conn.srv.writers.push(q.conn)
}

// slowly starts a goroutine that writes what the socket did not take. The claim passes to it.
func (q *sender) slowly(rest [][]byte) {
	rest = slices.Clone(rest)
	if len(q.large) == 0 && cap(q.buf) <= keptBytes {
		rest[0] = slices.Clone(rest[0])
	} else {
		q.buf = nil // it goes along
	}
	c := q.conn
	c.srv.work.Go(func() {
		q := c.srv.writers.sender(c)
		defer q.putAway()
		q.wait(rest)
	})
}

// try writes the beginning of now without waiting: all of it, a part or nothing.
func (q *sender) try() {
	switch c := q.conn; {
	case c.stream == nil:
		q.write(uintptr(c.event.fd))
	case c.stream.raw != nil && c.stream.tls == nil:
		if err := c.stream.raw.Write(q.write); q.err == nil {
			q.err = err
		}
	}
}

// wait sends rest, and then what is due, as fast as the client takes it.
func (q *sender) wait(rest [][]byte) {
	var w io.Writer
	if q.conn.stream != nil {
		w = q.conn.stream.rw
	} else {
		f, err := q.conn.event.patient()
		if err != nil {
			q.broken(err)
			return
		}
		defer f.Close()
		w = f
	}
	for q.hold(own(rest)); ; q.hold(len(q.buf)) {
		for _, b := range rest {
			for len(b) > 0 {
				n, err := w.Write(b[:min(len(b), writeChunk)])
				if err != nil {
					q.broken(err)
					return
				}
				if b = b[n:]; q.held > 0 {
					q.conn.srv.memory.hold(q.conn, 0) // it goes on
				}
			}
		}
		if !q.encode() {
			return
		}
		rest = q.pieces()
	}
}

// own returns how many bytes of rest belong to the buffer, not to znodes.
func own(rest [][]byte) (n int) {
	// the last piece is of the buffer, and every second one before it
	for i := len(rest) - 1; i >= 0; i -= 2 {
		n += len(rest[i])
	}
	return n
}

// writeChunk is how much wait passes to the socket at once, in bytes.
const writeChunk = 256 << 10

// encode takes the next batch and encodes it into buf. It returns false if there is none: then the
// claim has ended.
func (q *sender) encode() bool {
	clear(q.batch)
	c := q.conn
	if guardOf(c).hold() {
		return false
	}
	var over bool
	if q.batch, over = c.out.next(q.batch[:0]); over {
		q.end(errSent)
	}
	if len(q.batch) == 0 {
		return false
	}
	if q.buf, q.large = q.buf[:0], q.large[:0]; cap(q.buf) > largeReply {
		q.buf = nil
	}
	// only the last one can be
	if s := q.batch[len(q.batch)-1].slot; s != nil && s.length > largeReply {
		s.large = &q.large
		if n := s.length - s.shared() + batchBytes; n > largeReply {
			q.hold(n)
			q.buf = slices.Grow(q.buf, n)
		}
	}
	var t tally
	for i := range q.batch {
		q.append(&q.batch[i], &t)
	}
	c.srv.totals.sends(len(q.batch), &t)
	c.out.wrote(len(q.batch), c.seen)
	if a := c.lease.Load(); a != nil {
		a.shown.Store(c.seen)
	}
	return true
}

// append encodes it, and counts it in t. It recycles the slot.
func (q *sender) append(it *item, t *tally) {
	c, s := q.conn, it.slot
	switch {
	case s == nil && it.event.Type == 0:
		q.buf = appendPing(q.buf, c.seen)
		return
	case s == nil:
		q.buf = appendEvent(q.buf, it.event.Type, it.event.Path, int64(it.event.Zxid))
		c.tellEvent(&it.event)
		return
	}
	if s.zxid == zxidOrdinary {
		c.seen = max(c.seen, int64(s.position()))
	}
	if s.err != nil {
		c.srv.notes.failure(s.op, s.err, c.who(), c.session())
	}
	start := len(q.buf)
	q.buf = s.appendReply(q.buf, c.seen)
	t.reply(s.op, s.took, len(q.buf)-start+s.apart())
	if s.told != nil {
		s.tell(len(q.buf) - start + s.apart())
	}
	if s.spare {
		c.srv.recycle(s)
	}
}

// broken ends a connection whose socket failed.
func (q *sender) broken(err error) { q.end(fmt.Errorf("%w: %w", errGone, err)) }

// end ends the connection, and the claim.
func (q *sender) end(why error) {
	q.conn.out.kill(why)
	q.conn.wake()
	q.conn.out.release()
}

// putAway returns q to its pool.
func (q *sender) putAway() {
	q.hold(0)
	clear(q.batch)
	clear(q.large[:cap(q.large)])
	clear(q.list[:cap(q.list)])
	q.now = nil
	if cap(q.buf) > keptBytes || cap(q.batch) > keptItems {
		q.buf, q.batch = nil, nil
	}
	pool := &q.conn.srv.writers.senders
	q.conn = nil
	pool.Put(q)
}
