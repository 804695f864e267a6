package main

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/strata-coord/strata/bench/discovery/driver"
)

// discover runs the discovery driver against etcd. Instances are endpoints with a lease, managed by
// the client's naming package.
func discover(ctx context.Context, servers string) error {
	return driver.Run(ctx, members(strings.Split(servers, ",")), os.Stdin, os.Stdout)
}

// members holds the server addresses and implements driver.System.
type members []string

func (m members) Servers() int { return len(m) }

func (m members) connect(ctx context.Context, server int) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Context: ctx, Endpoints: m[server : server+1],
		DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// leaseTime is the lease TTL in seconds, equal to Strata's default session timeout.
const leaseTime = 10

func (m members) Registrar(ctx context.Context, server int) (driver.Registrar, error) {
	client, err := m.connect(ctx, server)
	if err != nil {
		return nil, err
	}
	lease, err := client.Grant(ctx, leaseTime)
	if err != nil {
		return nil, err
	}
	alive, err := client.KeepAlive(ctx, lease.ID)
	if err != nil {
		return nil, err
	}
	go func() { // exits when ctx is canceled
		for range alive {
		}
	}()
	return &registrar{client, lease.ID}, nil
}

type registrar struct {
	client *clientv3.Client
	lease  clientv3.LeaseID
}

func (p *registrar) Register(ctx context.Context, i driver.Instance) error {
	m, err := endpoints.NewManager(p.client, i.Service)
	if err != nil {
		return err
	}
	return m.AddEndpoint(ctx, i.Service+"/"+i.ID(), endpoints.Endpoint{Addr: i.Addr()},
		clientv3.WithLease(p.lease))
}

func (p *registrar) Change(ctx context.Context, i driver.Instance) error { return p.Register(ctx, i) }

func (p *registrar) Remove(ctx context.Context, i driver.Instance) error {
	m, err := endpoints.NewManager(p.client, i.Service)
	if err != nil {
		return err
	}
	return m.DeleteEndpoint(ctx, i.Service+"/"+i.ID())
}

// caller watches a service in the same way as etcd's resolver.
type caller struct {
	client  *clientv3.Client
	service string

	mu    sync.Mutex
	addrs map[string]string // by instance ID; guarded by mu
	conn  *grpc.ClientConn  // created by the first Lookup
	picks atomic.Pointer[balancer.Picker]
}

func (m members) Caller(
	ctx context.Context, server int, service string, onChange func(),
) (driver.Caller, error) {
	client, err := m.connect(ctx, server)
	if err != nil {
		return nil, err
	}
	manager, err := endpoints.NewManager(client, service)
	if err != nil {
		return nil, err
	}
	changes, err := manager.NewWatchChannel(client.Ctx())
	if err != nil {
		return nil, err
	}
	c := &caller{client: client, service: service, addrs: make(map[string]string)}
	go func() { // until the client is closed
		for updates := range changes {
			c.mu.Lock()
			for _, u := range updates {
				id := strings.TrimPrefix(u.Key, service+"/")
				if u.Op == endpoints.Add {
					c.addrs[id] = u.Endpoint.Addr
				} else {
					delete(c.addrs, id)
				}
			}
			c.mu.Unlock()
			onChange()
		}
	}()
	return c, nil
}

func (c *caller) Addr(id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addrs[id]
}

func (c *caller) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.addrs)
}

func (c *caller) Close() error {
	if c.conn != nil {
		c.conn.Close()
	}
	return c.client.Close()
}

// Lookup calls gRPC's picker, as an RPC does. The picker chooses only among connected instances, so
// dial starts a listener for each.
func (c *caller) Lookup(ctx context.Context, times int) error {
	if c.conn == nil {
		if err := c.dial(ctx); err != nil {
			return err
		}
	}
	picker := *c.picks.Load()
	info := balancer.PickInfo{Ctx: ctx}
	for range times {
		if _, err := picker.Pick(info); err != nil {
			return err
		}
	}
	return nil
}

// dial connects gRPC to all instances.
func (c *caller) dial(ctx context.Context) error {
	c.mu.Lock()
	var addrs []string
	for _, addr := range c.addrs {
		addrs = append(addrs, addr)
	}
	c.mu.Unlock()
	server := grpc.NewServer()
	for _, addr := range addrs {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		go func() { _ = server.Serve(l) }() // runs until the process exits
	}
	builder, err := resolver.NewBuilder(c.client)
	if err != nil {
		return err
	}
	balancer.Register(pickerBuilder{balancer.Get("round_robin"), &c.picks})
	c.conn, err = grpc.NewClient("etcd:///"+c.service, grpc.WithResolvers(builder),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"`+balancerName+`":{}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	c.conn.Connect()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
		if picker := c.picks.Load(); picker != nil {
			choices := make(map[balancer.SubConn]bool)
			for range 2 * len(addrs) {
				if r, err := (*picker).Pick(balancer.PickInfo{Ctx: ctx}); err == nil {
					choices[r.SubConn] = true
				}
			}
			if len(choices) == len(addrs) {
				return nil
			}
		}
	}
	return errors.New("gRPC did not connect to all instances within a minute")
}

// pickerBuilder wraps a gRPC balancer to expose its current picker.
type pickerBuilder struct {
	balancer.Builder
	picks *atomic.Pointer[balancer.Picker]
}

const balancerName = "seen_round_robin"

func (pickerBuilder) Name() string { return balancerName }

func (s pickerBuilder) Build(cc balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	return s.Builder.Build(&pickerConn{cc, s.picks}, o)
}

type pickerConn struct {
	balancer.ClientConn
	picks *atomic.Pointer[balancer.Picker]
}

func (c *pickerConn) UpdateState(s balancer.State) {
	c.picks.Store(&s.Picker)
	c.ClientConn.UpdateState(s)
}
