package availability

import (
	"context"
	"errors"
	"net"
	"os"
	"time"
)

// retryDelay is the pause after each failed connection or request.
const retryDelay = 100 * ms

var errExpired = errors.New("the session has expired")

// protocol is a session in one system's wire protocol. The client sets the connection's deadlines.
// After a method has returned errExpired, the next attach opens a new session.
type protocol interface {
	// attach opens or resumes the session on a new connection, which the other methods then use.
	attach(ctx context.Context, conn net.Conn, timeout time.Duration) error
	ping() error
	// create succeeds even if the path exists.
	create(path string, value []byte, ephemeral bool) error
	write(path string, value []byte) error
	read(path string) error
	// list returns the names of the children of dir.
	list(dir string) ([]string, error)
}

// client applies the same failover policy to every system, with the timeouts of ZooKeeper's Java
// client. It pings after a third of the session timeout, and allows another third for the reply or
// for a new connection. After any error, it tries the next server. Only a server can declare the
// session expired. A client is not safe for concurrent use.
type client struct {
	protocol
	dial    func(ctx context.Context, addr string) (net.Conn, error)
	servers []string
	timeout time.Duration // of the session

	server   int      // the index of the current or next server
	conn     net.Conn // nil while disconnected
	nextPing time.Time
	expired  bool // whether any session of the client has expired
}

// retry calls op until it succeeds or ctx is done.
func (c *client) retry(ctx context.Context, op func() error) error {
	for {
		if err := c.attempt(ctx, requestDeadline, op); err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// attempt connects if necessary, and calls op once with the given time limit.
func (c *client) attempt(ctx context.Context, limit time.Duration, op func() error) error {
	err := c.connect(ctx)
	if err == nil {
		err = c.withDeadline(ctx, time.Now().Add(limit), op)
	}
	if err != nil {
		c.expired = c.expired || errors.Is(err, errExpired)
		c.disconnect()
		sleep(ctx, retryDelay)
		return err
	}
	c.nextPing = time.Now().Add(c.timeout / 3)
	return nil
}

func (c *client) connect(ctx context.Context) error {
	if c.conn != nil {
		return nil
	}
	deadline := time.Now().Add(c.timeout / 3)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := c.dial(ctx, c.servers[c.server])
	if err != nil {
		return err
	}
	c.conn = conn
	return c.withDeadline(ctx, deadline, func() error { return c.attach(ctx, conn, c.timeout) })
}

func (c *client) withDeadline(ctx context.Context, deadline time.Time, op func() error) error {
	conn := c.conn
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	return op()
}

// disconnect closes the connection, if there is one, and selects the next server.
func (c *client) disconnect() {
	if c.conn != nil {
		c.conn.Close()
	}
	c.conn = nil
	c.server = (c.server + 1) % len(c.servers)
}

// idle keeps the session alive until the given time. A ping in flight can delay its return.
func (c *client) idle(ctx context.Context, until time.Time) {
	for ctx.Err() == nil && time.Now().Before(until) {
		if c.conn == nil || !time.Now().Before(c.nextPing) {
			_ = c.attempt(ctx, c.timeout/3, c.ping) // the loop retries
			continue
		}
		wake := until
		if c.nextPing.Before(wake) {
			wake = c.nextPing
		}
		// No reply is outstanding, so the read returns early only if the server disconnects.
		err := c.withDeadline(ctx, wake, func() error {
			_, err := c.conn.Read(make([]byte, 1))
			return err
		})
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			c.disconnect()
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
