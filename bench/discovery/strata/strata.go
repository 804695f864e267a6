// Package strata implements the discovery driver with Strata's Go API, on embedded members or on
// agents.
package strata

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/discovery/driver"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
)

// Members is a cluster that is embedded in this process.
type Members struct{ nodes []*coord.Node }

// Open starts n members with their data below dir, and waits until they are ready.
func Open(ctx context.Context, dir string, n int) (_ *Members, err error) {
	m := new(Members)
	defer func() {
		if err != nil {
			err = errors.Join(err, m.Close())
		}
	}()
	var join []string
	for i := range n {
		name := fmt.Sprintf("m%d", i+1)
		node, err := coord.Open(ctx, coord.Config{
			Name: name, Dir: filepath.Join(dir, name), Bind: "127.0.0.1:0", Join: join,
			BootstrapExpect: n, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return nil, err
		}
		m.nodes = append(m.nodes, node)
		join = append(join, node.Addr().String())
	}
	for _, node := range m.nodes {
		if err := node.Ready(ctx); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Close stops the members and keeps their data.
func (m *Members) Close() error {
	var errs []error
	for _, n := range m.nodes {
		errs = append(errs, n.Abort())
	}
	return errors.Join(errs...)
}

// Servers implements driver.System.
func (m *Members) Servers() int { return len(m.nodes) }

// Registrar implements driver.System.
func (m *Members) Registrar(_ context.Context, server int) (driver.Registrar, error) {
	return newRegistrar(m.nodes[server]), nil
}

// Caller implements driver.System.
func (m *Members) Caller(
	ctx context.Context, server int, service string, onChange func(),
) (driver.Caller, error) {
	return follow(ctx, m.nodes[server], service, onChange, func() error { return nil })
}

// Agents holds the addresses of remote members. Each client is an agent of one of them.
type Agents []string

// Servers implements driver.System.
func (a Agents) Servers() int { return len(a) }

// Registrar implements driver.System.
func (a Agents) Registrar(ctx context.Context, server int) (driver.Registrar, error) {
	node, err := agent.Open(ctx, agent.Config{Members: a[server : server+1]})
	if err != nil {
		return nil, err
	}
	return newRegistrar(node), nil
}

// Caller implements driver.System.
func (a Agents) Caller(
	ctx context.Context, server int, service string, onChange func(),
) (driver.Caller, error) {
	node, err := agent.Open(ctx, agent.Config{Members: a[server : server+1]})
	if err != nil {
		return nil, err
	}
	return follow(ctx, node, service, onChange, node.Close)
}

func path(service string) string { return "/services/" + service }

type registrar struct {
	node discovery.Node

	mu         sync.Mutex
	registered map[driver.Instance]*discovery.Registration // by registrationKey; guarded by mu
}

func newRegistrar(node discovery.Node) *registrar {
	return &registrar{node: node, registered: make(map[driver.Instance]*discovery.Registration)}
}

// registrationKey returns the instance without its port, which changes.
func registrationKey(i driver.Instance) driver.Instance {
	i.Port = 0
	return i
}

func (p *registrar) Register(ctx context.Context, i driver.Instance) error {
	r, err := discovery.Register(ctx, p.node, path(i.Service),
		discovery.Instance{ID: i.ID(), Addr: i.Addr()})
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.registered[registrationKey(i)] = r
	return nil
}

func (p *registrar) registration(i driver.Instance) *discovery.Registration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.registered[registrationKey(i)]
}

func (p *registrar) Change(ctx context.Context, i driver.Instance) error {
	return p.registration(i).Update(ctx, func(is *discovery.Instance) { is.Addr = i.Addr() })
}

func (p *registrar) Remove(_ context.Context, i driver.Instance) error {
	r := p.registration(i)
	p.mu.Lock()
	delete(p.registered, registrationKey(i))
	p.mu.Unlock()
	return r.Close()
}

type caller struct {
	*discovery.Watcher
	stop       context.CancelFunc
	done       chan struct{} // closed after the last call of onChange
	disconnect func() error
}

func follow(
	ctx context.Context, node discovery.Reader, service string, onChange func(), disconnect func() error,
) (driver.Caller, error) {
	w, err := discovery.Follow(ctx, node, path(service))
	if err != nil {
		return nil, errors.Join(err, disconnect())
	}
	following, stop := context.WithCancel(context.Background())
	c := &caller{w, stop, make(chan struct{}), disconnect}
	go func() {
		defer close(c.done)
		for range w.Changes(following) {
			onChange()
		}
	}()
	return c, nil
}

func (c *caller) Addr(id string) string {
	i := c.Set().Get(id)
	if i == nil || !i.State.TakesCalls() {
		return ""
	}
	return i.Addr
}

func (c *caller) Len() int {
	if s := c.Set(); s.Rule() == discovery.Live {
		return s.Len()
	}
	return len(c.Instances()) // excludes instances that mass-loss protection retains
}

func (c *caller) Lookup(_ context.Context, times int) error {
	for range times {
		if _, err := c.Pick(); err != nil {
			return err
		}
	}
	return nil
}

func (c *caller) Close() error {
	c.stop()
	<-c.done
	c.Watcher.Close()
	return c.disconnect()
}

// Drive executes driver commands until stdin is closed. servers are the members' addresses. If
// there are none, it embeds three members, with their data in the working directory.
func Drive(ctx context.Context, servers []string) error {
	if len(servers) > 0 {
		return driver.Run(ctx, Agents(servers), os.Stdin, os.Stdout)
	}
	m, err := Open(ctx, ".", 3)
	if err != nil {
		return err
	}
	return errors.Join(driver.Run(ctx, m, os.Stdin, os.Stdout), m.Close())
}
