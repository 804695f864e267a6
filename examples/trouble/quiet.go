package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

// quietClients collects the latencies of the well-behaved clients.
type quietClients struct {
	mu     sync.Mutex
	took   []time.Duration // latencies since the last summary; guarded by mu
	failed int             // guarded by mu
}

// startQuiet starts the well-behaved clients. They run until ctx is canceled.
func startQuiet(ctx context.Context, work *sync.WaitGroup, p *plan) (*quietClients, error) {
	c := new(quietClients)
	for range p.quiet {
		conn, err := connect(ctx, p.servers, "quiet")
		if err != nil {
			return nil, err
		}
		work.Go(func() {
			defer conn.Close()
			for pause(ctx, p.every/2+rand.N(p.every)) {
				path := host(rand.N(hosts)) // vary the path, so that this is not polling
				began := time.Now()
				_, _, err := conn.Get(path)
				c.record(time.Since(began), err)
			}
		})
	}
	return c, nil
}

func (c *quietClients) record(took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failed++
		return
	}
	c.took = append(c.took, took)
}

// summarize formats the latencies and errors since the previous call, and resets them.
func (c *quietClients) summarize() string {
	c.mu.Lock()
	took, failed := c.took, c.failed
	c.took, c.failed = nil, 0
	c.mu.Unlock()
	if len(took) == 0 {
		return fmt.Sprintf("no responses, %d errors", failed)
	}
	slices.Sort(took)
	at := func(share float64) time.Duration {
		return took[int(share*float64(len(took)-1))].Round(10 * time.Microsecond)
	}
	return fmt.Sprintf("p50 latency %v, p99 latency %v; %d responses, %d errors", at(0.5), at(0.99),
		len(took), failed)
}

// connect opens a ZooKeeper session and labels it with tag.
func connect(ctx context.Context, servers []string, tag string) (*zk.Conn, error) {
	conn, events, err := zk.Connect(servers, 10*time.Second, zk.WithLogger(silent{}))
	if err != nil {
		return nil, err
	}
	limit := time.NewTimer(10 * time.Second)
	defer limit.Stop()
	for {
		select {
		case e := <-events:
			if e.State != zk.StateHasSession {
				continue
			}
			if err := conn.AddAuth("tag", []byte(tag)); err != nil {
				conn.Close()
				return nil, fmt.Errorf("set client tag %s: %w", tag, err)
			}
			return conn, nil
		case <-limit.C:
			err = fmt.Errorf("no response from %s: start a server with \"./strata serve\"",
				strings.Join(servers, ", "))
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		conn.Close()
		return nil, err
	}
}

// silent is a zk.Logger that discards all messages.
type silent struct{}

func (silent) Printf(string, ...any) {}
