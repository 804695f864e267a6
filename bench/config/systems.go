package config

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/discovery/driver/values"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// comparedPath is the znode of the value in Strata and ZooKeeper.
const comparedPath = "/config/value"

// strataClients implements values.System for Strata. Each client is an agent that uses config.Bind.
type strataClients struct {
	members []string

	mu     sync.Mutex
	agents []*agent.Agent // guarded by mu
	// bound holds each client's value; guarded by mu
	bound []*config.Value[[]byte]
}

func (p *strataClients) connect(ctx context.Context, server int) (*agent.Agent, error) {
	a, err := agent.Open(ctx, agent.Config{Members: []string{p.members[server%len(p.members)]}})
	if err == nil {
		p.mu.Lock()
		p.agents = append(p.agents, a)
		p.mu.Unlock()
	}
	return a, err
}

func (p *strataClients) close() {
	var all sync.WaitGroup
	for _, v := range p.bound {
		all.Go(v.Close)
	}
	all.Wait()
	for _, a := range p.agents {
		all.Go(func() { _ = a.Close() })
	}
	all.Wait()
}

func (p *strataClients) Put(ctx context.Context, value []byte) error {
	_, err := data.Put(ctx, p.agents[0], comparedPath, value)
	return err
}

func (p *strataClients) Follow(ctx context.Context, client int, onValue func([]byte)) error {
	a, err := p.connect(ctx, client)
	if err != nil {
		return err
	}
	v, err := config.Bind[[]byte](ctx, a, comparedPath, rawCodec{})
	if err != nil {
		return err
	}
	v.OnChange(onValue)
	onValue(v.Load())
	p.mu.Lock()
	p.bound = append(p.bound, v)
	p.mu.Unlock()
	return nil
}

func (p *strataClients) Read(_ context.Context, times int) error {
	v := p.bound[0]
	for range times {
		if len(v.Load()) == 0 {
			return errors.New("the value is empty")
		}
	}
	return nil
}

func (p *strataClients) ReadLatest(ctx context.Context, times int) error {
	q := tiers.Query{Path: comparedPath, Want: tiers.WantData, Fresh: true}
	for range times {
		if _, err := p.agents[0].Tier().Read(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

func (p *strataClients) Versions(ctx context.Context, n int) error {
	log, err := config.Log(ctx, p.agents[0], comparedPath)
	if err != nil {
		return err
	}
	if len(log) < n {
		return fmt.Errorf("the history has %d versions, want at least %d", len(log), n)
	}
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { _, _, errs[i] = config.At(ctx, p.agents[0], comparedPath, log[i].Number) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// zooKeeperClients implements values.System for ZooKeeper. Each client has a session, and rereads
// the value with a new watch after each event.
type zooKeeperClients struct {
	servers []string
	first   *zk.Conn
	mu      sync.Mutex
	all     []*zk.Conn // guarded by mu
}

func (s *zooKeeperClients) connect(server int) (*zk.Conn, error) {
	c, events, err := zk.Connect([]string{s.servers[server%len(s.servers)]}, 20*time.Second,
		zk.WithLogInfo(false))
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.all = append(s.all, c)
	s.mu.Unlock()
	for e := range events {
		if e.State == zk.StateHasSession {
			return c, nil
		}
	}
	return nil, errors.New("no session")
}

func (s *zooKeeperClients) close() {
	for _, c := range s.all {
		c.Close()
	}
}

func (s *zooKeeperClients) Put(_ context.Context, value []byte) error {
	_, err := s.first.Set(comparedPath, value, -1)
	if errors.Is(err, zk.ErrNoNode) {
		_, err = s.first.Create("/config", nil, 0, zk.WorldACL(zk.PermAll))
		if err == nil || errors.Is(err, zk.ErrNodeExists) {
			_, err = s.first.Create(comparedPath, value, 0, zk.WorldACL(zk.PermAll))
		}
	}
	return err
}

func (s *zooKeeperClients) Follow(ctx context.Context, client int, onValue func([]byte)) error {
	c, err := s.connect(client)
	if err != nil {
		return err
	}
	value, _, changed, err := c.GetW(comparedPath)
	if err != nil {
		return err
	}
	onValue(value)
	go func() {
		for ctx.Err() == nil {
			<-changed
			if value, _, changed, err = c.GetW(comparedPath); err != nil {
				return // the connection was closed
			}
			onValue(value)
		}
	}()
	return nil
}

func (s *zooKeeperClients) Read(_ context.Context, times int) error {
	for range times {
		if _, _, err := s.first.Get(comparedPath); err != nil {
			return err
		}
	}
	return nil
}

// ReadLatest calls sync before each read, as a ZooKeeper client must.
func (s *zooKeeperClients) ReadLatest(ctx context.Context, times int) error {
	for range times {
		if _, err := s.first.Sync(comparedPath); err != nil {
			return err
		}
		if err := s.Read(ctx, 1); err != nil {
			return err
		}
	}
	return nil
}

func (s *zooKeeperClients) Versions(context.Context, int) error { return values.ErrNoHistory }

// drive runs in a driver process. It measures the system at the given servers.
func drive(ctx context.Context, system, servers, plan string, w io.Writer) error {
	var p values.Plan
	if err := json.Unmarshal([]byte(plan), &p); err != nil {
		return err
	}
	addrs := strings.Split(servers, ",")
	if system == "zookeeper" {
		s := &zooKeeperClients{servers: addrs}
		defer s.close()
		var err error
		if s.first, err = s.connect(0); err != nil {
			return err
		}
		return values.Run(ctx, s, p, w)
	}
	s := &strataClients{members: addrs}
	defer s.close()
	if _, err := s.connect(ctx, 0); err != nil {
		return err
	}
	return values.Run(ctx, s, p, w)
}
