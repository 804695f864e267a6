// Package zktest helps tests read and change the tree of a running server, which may be Strata or
// ZooKeeper. It also obtains ZooKeeper's releases.
package zktest

import (
	"context"
	"fmt"
	"net"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// SuperLogin is the super user's credential on a server that is configured with SuperDigest.
const (
	SuperLogin  = "super:fixture"
	SuperDigest = "super:aUNvlR1MTvkJltEXyKE6RkjAUlk="
)

const requestTimeout = time.Minute

// Client is a connection that belongs to a test. Its methods fail the test if the connection is
// lost, so only the test's goroutine may call them. The session outlives the connection.
type Client struct {
	*zkclient.Conn
	t testing.TB
}

// Dial opens or resumes a session. The connection is closed when the test finishes.
func Dial(t testing.TB, addr string, session zkclient.Session) (*Client, error) {
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	conn, err := zkclient.Dial(ctx, func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}, addr, session)
	if err != nil {
		return nil, err
	}
	t.Cleanup(conn.Close)
	return &Client{conn, t}, nil
}

// Connect opens a session with a timeout of 40 seconds.
func Connect(t testing.TB, addr string) *Client {
	t.Helper()
	return Open(t, addr, zkclient.Session{Timeout: 40 * time.Second})
}

// Open is like [Dial], but fails the test on error.
func Open(t testing.TB, addr string, session zkclient.Session) *Client {
	t.Helper()
	c, err := Dial(t, addr, session)
	if err != nil {
		t.Fatalf("connect to %s with session %#x and last zxid %#x: %v", addr, session.ID, session.Seen, err)
	}
	return c
}

// Auth adds a credential to the connection, and returns c.
func (c *Client) Auth(scheme, credential string) *Client {
	c.t.Helper()
	request := jute.AuthRequest{Scheme: scheme, Auth: []byte(credential)}
	c.MustCall(jute.OpAuth, request.Append(nil))
	return c
}

// Super authenticates as the super user, and returns c.
func (c *Client) Super() *Client {
	c.t.Helper()
	return c.Auth("digest", SuperLogin)
}

func (c *Client) start(op jute.Opcode, record []byte) <-chan zkclient.Reply {
	reply := make(chan zkclient.Reply, 1)
	c.Send(op, record, func(r zkclient.Reply) { reply <- r })
	return reply
}

func (c *Client) await(op jute.Opcode, reply <-chan zkclient.Reply) (r zkclient.Reply) {
	c.t.Helper()
	select {
	case r = <-reply:
	case <-time.After(requestTimeout):
		r.Err = fmt.Errorf("no reply within %v", requestTimeout)
	}
	if r.Err != nil {
		c.t.Fatalf("%v in session %#x: %v", op, c.Session().ID, r.Err)
	}
	return r
}

// Call sends any request and returns the reply.
func (c *Client) Call(op jute.Opcode, record []byte) zkclient.Reply {
	c.t.Helper()
	return c.await(op, c.start(op, record))
}

// MustCall sends a request that must succeed, and returns a decoder of the response.
func (c *Client) MustCall(op jute.Opcode, record []byte) *jute.Decoder {
	c.t.Helper()
	r := c.Call(op, record)
	if !r.OK() {
		c.t.Fatalf("%v = %v, want success", op, r.Code)
	}
	return jute.NewDecoder(r.Body)
}

// Try sends a request about a znode, and returns the result code.
func (c *Client) Try(op jute.NodeOp) jute.Code {
	c.t.Helper()
	return c.Call(op.Op, op.Append(nil)).Code
}

// Must pipelines requests that must succeed, and returns a decoder of each response.
func (c *Client) Must(ops ...jute.NodeOp) []*jute.Decoder {
	c.t.Helper()
	var pending []<-chan zkclient.Reply
	for _, op := range ops {
		pending = append(pending, c.start(op.Op, op.Append(nil)))
	}
	var responses []*jute.Decoder
	for i, op := range ops {
		r := c.await(op.Op, pending[i])
		if !r.OK() {
			c.t.Fatalf("%v %s = %v, want success", op.Op, op.Path, r.Code)
		}
		responses = append(responses, jute.NewDecoder(r.Body))
	}
	return responses
}

// Read sends the same read request for each path, like [Client.Must].
func (c *Client) Read(op jute.Opcode, paths ...string) []*jute.Decoder {
	c.t.Helper()
	var ops []jute.NodeOp
	for _, p := range paths {
		ops = append(ops, jute.NodeOp{Op: op, Path: p})
	}
	return c.Must(ops...)
}

// Stat decodes the Stat that comes next in a response.
func (c *Client) Stat(response *jute.Decoder) (stat jute.Stat) {
	c.t.Helper()
	if err := stat.Decode(response); err != nil {
		c.t.Fatalf("decode a Stat: %v", err)
	}
	return stat
}

// Exists reports whether the znode exists.
func (c *Client) Exists(path string) bool {
	c.t.Helper()
	code := c.Try(jute.NodeOp{Op: jute.OpExists, Path: path})
	if code != jute.CodeOK && code != jute.CodeNoNode {
		c.t.Fatalf("exists %s = %v, want success or NoNode", path, code)
	}
	return code == jute.CodeOK
}

// Children returns the sorted paths of the children of all parents.
func (c *Client) Children(parents ...string) (children []string) {
	c.t.Helper()
	for i, response := range c.Read(jute.OpGetChildren, parents...) {
		for _, name := range response.Strings() {
			children = append(children, path.Join(parents[i], name))
		}
	}
	slices.Sort(children)
	return children
}

// Walk returns the roots and their descendants. It omits the subtrees that describe the server
// instead of its data.
func (c *Client) Walk(roots ...string) (paths []string) {
	c.t.Helper()
	for level := roots; len(level) > 0; {
		paths = append(paths, level...)
		level = slices.DeleteFunc(c.Children(level...), func(p string) bool {
			return p == "/zookeeper/config" || p == "/zookeeper/strata"
		})
	}
	return paths
}
