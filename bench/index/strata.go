package index

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"strings"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/discovery/driver/keyindex"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// drive runs in a driver process. It watches dir at an agent, or at a non-voting member that stores
// its replica in replicaDir, if that is not empty.
func drive(ctx context.Context, dir, replicaDir, members, plan string, w io.Writer) error {
	var p keyindex.Plan
	if err := json.Unmarshal([]byte(plan), &p); err != nil {
		return err
	}
	return keyindex.Run(ctx, &store{dir, replicaDir, strings.Split(members, ",")}, p, os.Stdin, w)
}

// store implements keyindex.System for Strata.
type store struct {
	dir, replicaDir string
	members         []string
}

func (s *store) Writer(ctx context.Context, server int) (keyindex.Writer, error) {
	a, err := agent.Open(ctx, agent.Config{Members: s.members[server : server+1]})
	return &client{a, s.dir}, err
}

func (s *store) Watcher(ctx context.Context, m *keyindex.Meter) (keyindex.Watcher, error) {
	network := meteredNetwork{peernet.System(), m}
	if s.replicaDir == "" {
		a, err := agent.Open(ctx, agent.Config{Members: s.members, Network: network})
		return &client{a, s.dir}, err
	}
	n, err := coord.Open(ctx, coord.Config{
		Name: "watcher", Role: coord.Replica, Dir: s.replicaDir, Bind: "127.0.0.1:0",
		Join: s.members, Network: network,
	})
	if err != nil {
		return nil, err
	}
	if err = n.Ready(ctx); err == nil {
		err = tiers.Sync(ctx, n.Tier(), s.dir)
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return &client{n, s.dir}, nil
}

// node is a member or an agent.
type node interface {
	data.Tree
	io.Closer
}

type client struct {
	node
	dir string
}

func (c *client) Put(ctx context.Context, keys []string, value []byte) error {
	var txn data.Txn
	for _, key := range keys {
		txn.Put(c.dir+"/"+key, value)
	}
	_, err := txn.Commit(ctx, c.node)
	return err
}

func (c *client) Watch(ctx context.Context, put func(string, []byte), loaded func()) error {
	for e, err := range data.Watch(ctx, c.node, c.dir, data.Recursive()) {
		switch {
		case err != nil:
			return err
		case e.Last && !e.Consistent:
			return errors.New("the watch has delivered a group that is not one state")
		case e.Kind == data.Complete:
			loaded()
		case e.Kind == data.Present && e.Path != c.dir:
			put(e.Path, e.Value)
		}
	}
	return ctx.Err()
}

// meteredNetwork counts the bytes of all TCP connections.
type meteredNetwork struct {
	peernet.Network
	meter *keyindex.Meter
}

func (n meteredNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.meter.Count(n.Network.Dial(ctx, addr))
}

func (n meteredNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	if err != nil {
		return nil, err
	}
	return meteredListener{l, n.meter}, nil
}

type meteredListener struct {
	net.Listener
	meter *keyindex.Meter
}

func (l meteredListener) Accept() (net.Conn, error) { return l.meter.Count(l.Listener.Accept()) }
