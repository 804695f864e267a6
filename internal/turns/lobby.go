package turns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrBusy reports that a handshake got no turn. Nothing has been sent to the client.
var ErrBusy = errors.New("too many handshakes are waiting: the client must retry")

// Lobby holds the connections of one listener whose handshakes await their first turn. It is safe
// for concurrent use.
//
// Its ordinary and its priority queue alternate, and each serves the newest first.
type Lobby struct{ ordinary, priority Queue }

// NewLobby returns a Lobby that uses the node's slots for handshakes.
func (n *Node) NewLobby() *Lobby {
	return &Lobby{
		ordinary: Queue{pool: n.Handshakes, discipline: newestFirst},
		priority: Queue{pool: n.Handshakes, discipline: newestFirst},
	}
}

// Admit waits for a turn in which to respond to the client of c. It returns ErrBusy if the client
// leaves, c's read deadline passes, ctx is done or the queue overflows. Only the reader of c may
// call it, and only once.
func (l *Lobby) Admit(ctx context.Context, c *Conn, priority bool) (Turn, error) {
	q := &l.ordinary
	if priority {
		q = &l.priority
	}
	if q.tryTake() {
		return Turn{pool: q.pool}, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.readAhead(cancel)
	if err := q.take(ctx); err != nil {
		q.pool.countRefusal()
		return Turn{}, fmt.Errorf("%w: %v", ErrBusy, err) //nolint:errorlint // not an error of the connection
	}
	return Turn{pool: q.pool}, nil
}

// Conn is a connection that can wait in a Lobby. To notice a disconnect meanwhile, the Lobby starts
// the next read early. The connection's reader must finally call StopReading.
type Conn struct {
	net.Conn
	ahead chan readResult // not nil while that read is unconsumed
}

type readResult struct {
	data []byte
	err  error
}

// readAhead starts the next read, and passes any error to failed too.
func (c *Conn) readAhead(failed func(error)) {
	ahead := make(chan readResult, 1)
	c.ahead = ahead
	go func() {
		b := make([]byte, 1)
		n, err := c.Conn.Read(b)
		if err != nil {
			failed(err)
		}
		ahead <- readResult{b[:n], err}
	}()
}

func (c *Conn) Read(b []byte) (int, error) {
	if c.ahead == nil {
		return c.Conn.Read(b)
	}
	r := <-c.ahead
	c.ahead = nil
	return copy(b, r.data), r.err
}

// StopReading discards an unconsumed early read. To end it, it lets the read deadline expire.
func (c *Conn) StopReading() {
	if c.ahead != nil {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // fails only if c is closed
		_, _ = c.Read(nil)
	}
}
