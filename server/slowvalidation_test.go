package server

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// withCheck makes each member call check for the values at and below prefix, and accept them.
func withCheck(prefix string, check func(value []byte)) coordtest.Option {
	return coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.CheckValues = map[string]func(string, []byte) error{
			prefix: func(_ string, value []byte) error {
				check(value)
				return nil
			},
		}
	})
}

func TestSlowValidationKeepsSessionsAndLocks(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]sessionorder.Scenario{
		"member": {Members: 1},
		"agent":  {Members: 1, Agents: 1},
		"relay":  {Members: 1, Relays: 1, Agents: 1, Mirror: []string{"/config"}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testSlowValidation(t, scenario) })
		})
	}
}

func testSlowValidation(t *testing.T, scenario sessionorder.Scenario) {
	const validation = 45 * time.Second // longer than every timeout of a session or an agent
	s := simulate(t, scenario, seeded.NewCluster(t, 1,
		withCheck("/slow", func([]byte) { time.Sleep(validation) })))
	s.put(t, 0, cachedPath, "old")
	time.Sleep(2 * time.Second)
	node := scenario.Nodes() - 1
	mutex := lock.New(s.Node(0), "/locks/go")
	var client *agent.Agent
	if node > 0 {
		client = s.Agent(node)
		mutex = lock.New(client, "/locks/go")
	}
	held, err := mutex.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	connect := func() *zkclient.Conn { return s.connect(t, node, zkclient.Session{Timeout: 10 * time.Second}) }
	writer, holder, contender := connect(), connect(), connect()
	wantCode(t, writer, createOp("/locks/writer", true), jute.CodeOK)
	wantCode(t, holder, createOp("/locks/holder", true), jute.CodeOK)
	wantCode(t, holder, jute.NodeOp{Op: jute.OpGetData, Path: cachedPath, Watch: true}, jute.CodeOK)

	replies, sent := make(chan zkclient.Reply, 100), 0
	send := func(c *zkclient.Conn, op jute.NodeOp, size int) {
		op.Data = make([]byte, size)
		c.Send(op.Op, op.Append(nil), func(r zkclient.Reply) { replies <- r })
		sent++
	}
	send(writer, createOp("/slow", false), 1)
	send(writer, createOp("/slow/pipelined", false), 0)
	time.Sleep(time.Second)
	send(contender, createOp("/locks/contender", true), 0)
	send(contender, createOp("/large", false), 500_000) // fills the agent's window
	s.put(t, 0, "/config/other", "new")                 // a relay's update waits for the member
	for start := time.Now(); time.Since(start) < validation+5*time.Second; time.Sleep(3 * time.Second) {
		for _, c := range []*zkclient.Conn{writer, holder, contender} {
			send(c, jute.NodeOp{Op: jute.OpExists, Path: "/locks/holder"}, 0)
		}
	}

	if len(replies) != sent {
		t.Fatalf("%d requests have a reply after the validation, want %d", len(replies), sent)
	}
	for range sent {
		if r := <-replies; !r.OK() {
			t.Fatalf("reply = %v, want success", &r)
		}
	}
	if err := context.Cause(held.Context()); err != nil {
		t.Errorf("the Go client has lost its lock: %v", err)
	}
	if client != nil && client.Stats().Reconnects != 0 {
		t.Errorf("the agent has reconnected %d times, want 0", client.Stats().Reconnects)
	}
}
