package lockholders

import (
	"context"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// zkConn is a connection that follows the timing of ZooKeeper's Java client, on which the server's
// leases rely. It pings after a third of the session timeout, and disconnects after two thirds
// without a message from the server.
type zkConn struct {
	*zkclient.Conn
	socket net.Conn
	events notify.Signal // set if a watch has fired since the last call of idle
}

// dialZooKeeper opens or resumes a session at the server with the given address.
func dialZooKeeper(
	ctx context.Context, dial zkclient.Dialer, addr string, s zkclient.Session,
) (*zkConn, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout/2)
	defer cancel()
	c := &zkConn{events: notify.NewSignal()}
	var err error
	c.Conn, err = zkclient.Dial(ctx, func(ctx context.Context, addr string) (net.Conn, error) {
		socket, err := dial(ctx, addr)
		c.socket = socket
		return readTimeoutConn{socket, s.Timeout * 2 / 3}, err
	}, addr, s)
	if err != nil {
		return nil, err
	}
	c.OnEvent(func(jute.WatcherEvent) { c.events.Set() })
	return c, nil
}

// idle waits until d has passed, a watch fires or a ping is due, and then pings. It reports whether
// a watch has fired.
func (c *zkConn) idle(ctx context.Context, d time.Duration) (fired bool) {
	select {
	case <-c.events:
		fired = true
	case <-ctx.Done():
	case <-time.After(min(d, c.Session().Timeout/3)):
	}
	// If the write fails, so does the connection's next read.
	_, _ = c.socket.Write(zkclient.Frames(zkclient.Request(jute.XidPing, jute.OpPing, nil)))
	return fired
}

// The flags of a create request.
const ephemeral, ephemeralSequential = 1, 3

func (c *zkConn) create(ctx context.Context, path string, flags int32) zkclient.Reply {
	open := jute.ACL{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}
	return c.Do(ctx, jute.NodeOp{Op: jute.OpCreate, Path: path, Flags: flags, ACL: []jute.ACL{open}})
}

// readTimeoutConn fails a read that receives nothing for the timeout.
type readTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

func (c readTimeoutConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}
