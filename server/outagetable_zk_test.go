package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// tableZKClient is a ZooKeeper client that watches an existing and a missing znode. Like the Java
// client, it restores its watches with setWatches, and sends queued requests without waiting for
// the response. It reports a change only after the event, so a lost watch hides the new value.
type tableZKClient struct {
	conn      *zkclient.Conn // nil while the client is disconnected
	session   zkclient.Session
	temporary bool // the session was opened during the outage, so it may end with it
	lastWrite time.Time

	mu      sync.Mutex
	watched map[string]string // the address that each armed watch has seen; "" for a missing znode
}

// startZK returns a reader that, if it is a writer, also updates a znode on a readonly route: every
// five seconds, and directly after each setWatches.
func startZK(writer bool) func(context.Context, *tableCell) (readFunc, error) {
	return func(running context.Context, c *tableCell) (readFunc, error) {
		c.closeAtStop(running, c.zk.disconnect)
		return func(ctx context.Context) (address string, err error) {
			// A server may close a connection, and may refuse the first attempt to reconnect.
			for range 3 {
				address, err = c.readZK(ctx, writer)
				if !errors.Is(err, zkclient.ErrLost) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
					break
				}
			}
			if errors.Is(err, zkclient.ErrLost) {
				err = refusal(err)
			}
			return address, err
		}, nil
	}
}

func (z *tableZKClient) disconnect() {
	if z.conn != nil {
		z.conn.Close()
		z.session, z.conn = z.conn.Session(), nil
	}
}

func (c *tableCell) connectZK(ctx context.Context) error {
	z := &c.zk
	if z.session.ID == 0 {
		z.session, z.watched = zkclient.Session{Timeout: 30 * time.Second}, map[string]string{}
		z.temporary = c.cluster.failed
	}
	conn, err := zkclient.Dial(ctx, c.cluster.dial, simulatedClientPort, z.session)
	if errors.Is(err, zkclient.ErrExpired) {
		z.session.ID = 0
		if !z.temporary {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("connect: %w: %w", zkclient.ErrLost, err)
	}
	z.conn, z.lastWrite = conn, time.Time{}

	restore := jute.SetWatches{
		Since: z.session.Seen, Data: []string{}, Exist: []string{}, Children: []string{},
	}
	for path, address := range z.watched {
		if address == "" {
			restore.Exist = append(restore.Exist, path)
		} else {
			restore.Data = append(restore.Data, path)
		}
	}
	conn.OnEvent(func(e jute.WatcherEvent) {
		z.mu.Lock()
		defer z.mu.Unlock()
		delete(z.watched, e.Path)
	})
	if len(restore.Data)+len(restore.Exist) > 0 {
		conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
	}
	return nil
}

func (c *tableCell) readZK(ctx context.Context, writer bool) (string, error) {
	z := &c.zk
	if z.conn != nil && z.conn.Lost() != nil {
		c.disconnects++
		z.disconnect()
	}
	if z.conn == nil {
		if err := c.connectZK(ctx); err != nil {
			return "", err
		}
	}
	if writer && time.Since(z.lastWrite) >= 5*time.Second {
		z.lastWrite = time.Now()
		// The write fails its version check, so that only the row decides whether a client is
		// ahead.
		op := jute.NodeOp{Op: jute.OpSetData, Path: readonlyRoute + "/zk-config-writer/b", Version: 99}
		z.conn.Send(op.Op, op.Append(nil), func(zkclient.Reply) {})
	}

	address, err := c.watchZK(ctx, jute.OpGetData, c.path())
	if err != nil {
		return "", err
	}
	created, err := c.watchZK(ctx, jute.OpExists, c.missing())
	if address == newAddress && created == "" {
		return oldAddress, err // the client has yet to see both changes
	}
	return address, err
}

// watchZK reads a znode, and sets a watch unless one is armed. It returns the state in which the
// watch was set.
func (c *tableCell) watchZK(ctx context.Context, op jute.Opcode, path string) (string, error) {
	z := &c.zk
	z.mu.Lock()
	_, armed := z.watched[path]
	z.mu.Unlock()

	var seen string
	done := make(chan error, 1)
	request := jute.NodeOp{Op: op, Path: path, Watch: !armed}
	z.conn.Send(op, request.Append(nil), func(r zkclient.Reply) { // ordered with the events
		address, err := addressInReply(op, r)
		z.mu.Lock()
		defer z.mu.Unlock()
		if err == nil && !armed {
			z.watched[path] = address
		}
		var waiting bool
		if seen, waiting = z.watched[path]; !waiting {
			seen = address
		}
		if err == nil && seen != address && c.route == readonlyRoute {
			err = fmt.Errorf("%v %s showed a change before its event", op, path)
		}
		done <- err
	})
	conn := z.conn
	defer context.AfterFunc(ctx, conn.Close)()
	err := <-done
	return seen, err
}

func addressInReply(op jute.Opcode, r zkclient.Reply) (string, error) {
	switch {
	case r.Err != nil:
		return "", r.Err
	case r.Code == jute.CodeConnectionLoss:
		return "", refusal(op.String() + " returned ConnectionLoss")
	case op == jute.OpExists && r.Code == jute.CodeNoNode:
		return "", nil
	case !r.OK():
		return "", fmt.Errorf("%v returned %v", op, &r)
	case op == jute.OpExists:
		return newAddress, nil
	}
	return addressIn(jute.NewDecoder(r.Body).Buffer())
}

// readUnrelated advances the session's zxid to that of the last write.
func (c *tableCell) readUnrelated() {
	op := jute.NodeOp{Op: jute.OpGetData, Path: unrelatedPath}
	if c.zk.conn == nil {
		c.failf("the client is disconnected before the outage")
	} else if r := c.zk.conn.Do(c.cluster.t.Context(), op); !r.OK() {
		c.failf("getData %s = %v, want success", unrelatedPath, &r)
	}
}
