package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
)

// member is a cluster member with its ZooKeeper listener. In production, each has its own process.
type member struct {
	name   string
	node   *coord.Node
	server *server.Server // serves ZooKeeper clients
	alive  bool
}

// cluster is three members in this process, with their data in a temporary directory.
type cluster struct {
	dir     string
	members []*member
}

// start opens the members and waits until they are ready.
func start(ctx context.Context) (*cluster, error) {
	dir, err := os.MkdirTemp("", "strata-quickstart-")
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir}
	var join []string
	for _, name := range []string{"ann", "bob", "cem"} {
		m, err := open(ctx, name, filepath.Join(dir, name), join)
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.members = append(c.members, m)
		join = append(join, m.node.Addr().String())
	}
	for _, m := range c.members {
		if err := m.node.Ready(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("member %s: %w", m.name, err), c.close())
		}
	}
	return c, nil
}

// open starts one member on free loopback ports.
func open(ctx context.Context, name, dir string, join []string) (*member, error) {
	// A short tick lowers the minimum session timeout (two ticks), which speeds up the demo.
	const tick = 500 * time.Millisecond
	node, err := coord.Open(ctx, coord.Config{
		Name: name, Dir: dir, Bind: "127.0.0.1:0", Join: join, BootstrapExpect: 3, Tick: tick,
	})
	if err != nil {
		return nil, err
	}
	srv, err := server.Start(ctx, node, server.Config{ZKListen: "127.0.0.1:0"})
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return &member{name: name, node: node, server: srv, alive: true}, nil
}

// kill simulates a crash: the member stops without notifying its peers or clients.
func (m *member) kill() error {
	m.alive = false
	return errors.Join(m.node.Abort(), m.server.Close())
}

// close kills the remaining members and deletes their data. It skips the graceful shutdown, because
// there may be no quorum left for a leadership transfer.
func (c *cluster) close() error {
	var errs []error
	for _, m := range c.members {
		if m.alive {
			errs = append(errs, m.kill())
		}
	}
	return errors.Join(append(errs, os.RemoveAll(c.dir))...)
}

// legacy connects an unmodified ZooKeeper client to m.
func (m *member) legacy() (*zk.Conn, error) {
	conn, _, err := zk.Connect([]string{m.server.Addrs().ZK.String()}, 10*time.Second,
		zk.WithLogger(silent{}))
	return conn, err
}

// silent is a zk.Logger that discards all messages.
type silent struct{}

func (silent) Printf(string, ...any) {}

// isLeader reports whether m is the Raft leader.
func (c *cluster) isLeader(m *member) bool { return m.node.Status().Leader == m.name }
