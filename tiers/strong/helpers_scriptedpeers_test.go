package strong

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

var errPeerDown = errors.New("the scripted peer is down")

// runSettled runs f on fake time with a cluster of n voters that have applied the same entries.
func runSettled(t *testing.T, n int, f func(t *testing.T, c *cluster, leader *member)) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, n)
		c.form()
		f(t, c, c.settle())
	})
}

// settle waits until all members have applied the leader's whole log, and returns the leader.
func (c *cluster) settle() *member {
	c.t.Helper()
	leader := c.leader("")
	until(c.t, "all members apply the leader's log", time.Minute, func() bool {
		synctest.Wait()
		for _, m := range c.members {
			if m.tier.applied.load() != leader.tier.lastIndex() {
				return false
			}
		}
		return true
	})
	return leader
}

// scriptPeers returns a second engine for m's Raft instance. Its requests for ReadIndex rounds,
// heartbeats and heartbeat times go to respond instead of the other members. A test can build a
// component on that engine and choose each voter's response, while the cluster stays healthy.
func (c *cluster) scriptPeers(
	m *member, respond func(peer *member, method byte) ([]byte, error),
) *engine {
	c.t.Helper()
	const scriptedPort = ":7500"
	for _, peer := range c.others(m) {
		port, err := peernet.Open(c.net.Host(peer.ip), peer.ip+scriptedPort, peernet.Options{})
		if err != nil {
			c.t.Fatal(err)
		}
		methods := make(map[byte]peernet.Method)
		for _, id := range []byte{
			methodTerm, methodLeaderState, methodReadIndex, methodHeartbeats, methodRelay, methodLastSeen,
		} {
			methods[id] = peernet.Method{
				Handle: replyHandler(func([]byte) ([]byte, error) { return respond(peer, id) }),
			}
		}
		server := peernet.Serve(port.Listener(peernet.Strong), methods, testLogger())
		c.t.Cleanup(func() {
			server.Close()
			port.Close()
		})
	}
	e := m.secondEngine()
	e.peers = transport.NewPeers(func(ctx context.Context, name string) (net.Conn, error) {
		return e.cfg.Port.Dial(ctx, peernet.Strong, c.member(name).ip+scriptedPort)
	})
	c.t.Cleanup(func() { e.peers.Close() })
	return e
}

// secondEngine returns an engine for m's Raft instance that none of m's goroutines use, so that a
// test may change its fields.
func (m *member) secondEngine() *engine {
	first, e := m.tier.engine, newEngine(m.tier.cfg)
	e.raft, e.started, e.ended = first.raft, first.started, first.ended
	e.lead, e.lag, e.peers = first.lead, first.lag, first.peers
	return e
}

// tell delivers an RPC to m's Raft instance, and waits until m has reacted to it.
func (m *member) tell(t *testing.T, command any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := m.tier.transport.Tell(ctx, command); err != nil {
		t.Fatalf("Tell(%T) at %s = %v, want success", command, m.name, err)
	}
	synctest.Wait()
}

// hostSession opens a session at m, or moves it there.
func (m *member) hostSession(t *testing.T, id tiers.SessionID, timeout time.Duration) {
	t.Helper()
	m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: timeout})
}
