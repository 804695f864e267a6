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

// member is one replica of the eventual tier, with its peer port.
type member struct {
	*eventual.Tier
	port *peernet.Port
	dir  string
}

// open starts a member that joins through seed. If seed is empty, it is the first member.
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

// members is a cluster.
type members []*member

// start starts n members and waits until they all know each other.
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
	return ms, waitUntil(ctx, "all members know each other", func() bool { return ms.all(n) })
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

// all reports whether every member is synchronized and sees n live members.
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

// waitUntil polls a condition for up to one minute.
func waitUntil(ctx context.Context, what string, is func() bool) error {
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

// register creates an ephemeral znode in a new session, as a service instance does.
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

// countingNetwork counts the bytes received over stream connections.
type countingNetwork struct {
	peernet.Network
	n *atomic.Int64
}

func (c countingNetwork) Listen(addr string) (net.Listener, error) {
	l, err := c.Network.Listen(addr)
	return countingListener{l, c.n}, err
}

func (c countingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countingConn{conn, c.n}, nil
}

type countingListener struct {
	net.Listener
	n *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{c, l.n}, nil
}

type countingConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.Add(int64(n))
	return n, err
}
