package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// member is one part of the gossip tier, and the port that it speaks over.
type member struct {
	*eventual.Tier
	port *peernet.Port
	dir  string
}

// open starts a member that finds the others by one address; empty: it is the first.
func open(dir, name, seed string, network peernet.Network) (*member, error) {
	port, err := peernet.Open(network, "127.0.0.1:0", peernet.Options{})
	if err != nil {
		return nil, err
	}
	m := &member{port: port, dir: filepath.Join(dir, name)}
	c := eventual.Config{Name: name, Identity: [16]byte([]byte(fmt.Sprintf("%16s", name))),
		Port: port, Dir: m.dir}
	if seed != "" {
		c.Seeds = []string{seed}
	}
	if m.Tier, err = eventual.Open(c); err != nil {
		return nil, errors.Join(err, port.Close())
	}
	return m, nil
}

func (m *member) close() error { return errors.Join(m.Close(), m.port.Close()) }

// members are a cluster.
type members []*member

// start starts a cluster of n, and returns when each of them knows all.
func start(ctx context.Context, dir string, n int) (ms members, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, ms.close())
		}
	}()
	seed := ""
	for i := range n {
		m, err := open(dir, fmt.Sprintf("m%d", i+1), seed, peernet.System())
		if err != nil {
			return ms, err
		}
		ms = append(ms, m)
		seed = ms[0].Addr()
	}
	return ms, until(ctx, "all members know each other", func() bool { return ms.all(n) })
}

func (ms members) close() error {
	errs := make(chan error)
	for _, m := range ms {
		go func() { errs <- m.close() }()
	}
	var err error
	for range ms {
		err = errors.Join(err, <-errs)
	}
	return err
}

// all tells whether each member has the records of the others, and sees n that are alive.
func (ms members) all(n int) bool {
	for _, m := range ms {
		if m.alive() != n || !m.Complete() {
			return false
		}
	}
	return true
}

func (m *member) alive() (n int) {
	for _, x := range m.Members() {
		if x.State == eventual.Alive {
			n++
		}
	}
	return n
}

// until waits for something that comes about by itself.
func until(ctx context.Context, what string, is func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !is() {
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
	}
	return nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// register makes an ephemeral znode, with a session of its own, as an instance of a service does.
func (m *member) register(ctx context.Context, n uint32, path string, data []byte) error {
	id, _ := tiers.NewSessionID(1, 1, n)
	if err := m.do(ctx, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Hour}); err != nil {
		return err
	}
	return m.do(ctx, id, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data,
		Mode: tiers.Ephemeral, ACL: tiers.OpenACL})
}

func (m *member) create(ctx context.Context, path string) error {
	return m.do(ctx, 0, tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL})
}

func (m *member) do(ctx context.Context, id tiers.SessionID, op tiers.Op) error {
	_, err := tiers.Do(ctx, m, tiers.Txn{Session: id, Ops: []tiers.Op{op}})
	return err
}

func (m *member) has(ctx context.Context, path string) bool {
	_, err := m.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
	return err == nil
}

// counted is a network that counts the bytes which come in over streams.
type counted struct {
	peernet.Network
	n *atomic.Int64
}

func (c counted) Listen(addr string) (net.Listener, error) {
	l, err := c.Network.Listen(addr)
	return countedListener{l, c.n}, err
}

func (c counted) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, c.n}, nil
}

type countedListener struct {
	net.Listener
	n *atomic.Int64
}

func (l countedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countedConn{c, l.n}, nil
}

type countedConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.Add(int64(n))
	return n, err
}
