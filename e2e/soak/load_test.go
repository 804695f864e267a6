//go:build long && linux

package soak

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/steady"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// The load, from which limits_test.go derives its allowances.
const (
	// roundInterval fills a service's settings with drains in 20 minutes.
	roundInterval = 2 * time.Second
	largeInterval = 2 * time.Minute
	// largeVersions is the length of the large value's history, which fills during the warm-up.
	largeVersions = 2
	// watchedNames is the number of paths that the Go clients watch in turn. Agents cache each path
	// for five minutes, so with new names their goroutines would vary with the machine's speed.
	watchedNames = 20
	// overwrites per roundInterval replace the recent writes that members remember in 11 minutes.
	overwrites = 200
)

// workload is one part of the load. A round starts at most once per interval.
type workload struct {
	name     string
	interval time.Duration
	round    func(ctx context.Context, n int) error
	progress progress
}

// newLoad returns the workloads. Those in Go alternate between a client of the members and a client
// of the permanent agent, which acts as its relay.
func newLoad(t *testing.T, d deployment) []*workload {
	var clients []strata.Client
	for _, servers := range [][]*server{d.members, d.agents[:1]} {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		client, err := agent.Open(ctx, agent.Config{
			Members: peerAddresses(servers...), SessionTimeout: 30 * time.Second,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		if err := steady.Prepare(ctx, client); err != nil {
			t.Fatal(err)
		}
		clients = append(clients, client)
	}
	inGo := func(name string, interval time.Duration, w steady.Workload) *workload {
		return &workload{name: name, interval: interval, round: func(ctx context.Context, n int) error {
			return w(ctx, clients[n%len(clients)], n)
		}}
	}
	load := []*workload{
		inGo("locks", roundInterval, steady.Locks),
		inGo("sessions", roundInterval, steady.Sessions),
		inGo("queues", roundInterval, steady.Queues),
		inGo("registrations", roundInterval, steady.Registrations),
		inGo("drains", roundInterval, steady.Drains),
		inGo("configuration", roundInterval, steady.Configuration),
		inGo("large values", largeInterval, steady.LargeValues),
		inGo("TTLs", roundInterval, steady.TTLs),
		inGo("eventual parents", roundInterval, steady.EventualParents),
		inGo("watches", roundInterval, func(ctx context.Context, c strata.Client, n int) error {
			return steady.Watches(ctx, c, n%watchedNames)
		}),
		inGo("overwrites", roundInterval, func(ctx context.Context, c strata.Client, _ int) error {
			return steady.Overwrite(ctx, c, overwrites)
		}),
	}
	for _, s := range d.all() {
		interval := roundInterval
		if !s.permanent {
			interval *= 2
		}
		load = append(load, &workload{
			name: "ZooKeeper clients of " + s.Name, interval: interval, round: s.visit,
		})
	}
	return load
}

// visit is a short-lived ZooKeeper client. It creates an ephemeral znode in each tree, and leaves
// watches that never fire. One client in four lets its session expire instead of closing it.
func (s *server) visit(ctx context.Context, n int) error {
	conn, err := zkclient.Dial(ctx, func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}, s.ZK, zkclient.Session{Timeout: 20 * time.Second})
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, dir := range []string{steady.StrongDir, steady.EventualDir} {
		path := fmt.Sprintf("%s/%s-%08d", dir, s.Name, n)
		if reply := conn.Do(ctx, zktest.Create(path, "", zktest.Ephemeral)); !reply.OK() {
			return fmt.Errorf("create %s: %v", path, &reply)
		}
		watch := jute.NodeOp{Op: jute.OpExists, Path: path + "-missing", Watch: true}
		if reply := conn.Do(ctx, watch); reply.Code != jute.CodeNoNode {
			return fmt.Errorf("watch %s = %v, want NoNode", watch.Path, &reply)
		}
	}
	if n%4 == 0 {
		return nil
	}
	closed := make(chan zkclient.Reply, 1)
	conn.Send(jute.OpCloseSession, nil, func(reply zkclient.Reply) { closed <- reply })
	select {
	case reply := <-closed:
		if !reply.OK() {
			return fmt.Errorf("close the session: %v", &reply)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("close the session: %w", ctx.Err())
	}
}

// run performs rounds until ctx is done. A failed round is logged, and the next one follows.
func (w *workload) run(ctx context.Context, t *testing.T, start time.Time) {
	tick := time.NewTicker(w.interval)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		// The end of the run does not cancel the round, which would count as a failure.
		roundCtx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		err := w.round(roundCtx, n)
		cancel()
		w.progress.record(since(start), err)
		if err != nil {
			t.Logf("%v %s: round %d: %v", since(start), w.name, n, err)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

func since(start time.Time) time.Duration { return time.Since(start).Truncate(time.Second) }
