package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/limits"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// bulkDir is a directory of large values. Their contents never change, so every read can be checked.
type bulkDir struct {
	path   string
	values int
}

var (
	// strongBulk exceeds a link's queue. Equal reads would share their values, and need none.
	strongBulk  = bulkDir{"/bulk/strong", 200}
	subtreeBulk = bulkDir{"/bulk/subtree", 3}
	cachedBulk  = bulkDir{"/config/bulk", 12}
	// watchedBulk is created after the faults, because a large tree makes snapshots rare.
	watchedBulk = bulkDir{"/bulk/watched", 400}
)

func (d bulkDir) znode(i int) string { return fmt.Sprint(d.path, "/", i) }

// bulkValue returns the value of a directory's znode. Every tenth one is small.
func bulkValue(i int) []byte {
	if i%10 == 0 {
		return []byte{byte(i)}
	}
	return bytes.Repeat([]byte{byte(i)}, limits.LargeValue())
}

// extraLoad runs beside the clients of a search, so that the nodes reach their limits. It exists
// only under .ci/replay, and the seed selects its parts. A wrong value always fails the test, but
// an error does so only after the faults; see checkCalm.
type extraLoad struct {
	t        *testing.T
	scenario sessionorder.Scenario
	nodes    simulation
	checked  *longtest.Coverage
	readers  []*bulkReader

	sawWrongValue atomic.Bool // only the first one is reported

	ctx     context.Context // canceled by stop
	cancel  func()
	pingers sync.WaitGroup

	faulty    context.Context // canceled when the faults have ended
	endFaults func()
	workers   sync.WaitGroup // they exit after the faults
}

// startExtraLoad returns nil unless the search is meant to reach the limits.
func startExtraLoad(
	t *testing.T, s sessionorder.Scenario, nodes simulation, checked *longtest.Coverage,
) *extraLoad {
	if !limits.Searched() {
		return nil
	}
	t.Logf("seed %d has the limits %s", s.Seed, os.Getenv(limits.Variable))
	l := &extraLoad{t: t, scenario: s, nodes: nodes, checked: checked}
	for _, dir := range []bulkDir{strongBulk, subtreeBulk, cachedBulk} {
		if err := l.write(t.Context(), 0, dir, dir.values); err != nil {
			t.Fatalf("fill %s in the healthy cluster: %v", dir.path, err)
		}
	}

	l.ctx, l.cancel = context.WithCancel(t.Context())
	l.faulty, l.endFaults = context.WithCancel(l.ctx)
	t.Cleanup(l.stop)
	for node := s.Members - 1; node < s.Nodes(); node++ {
		r := &bulkReader{extraLoad: l, at: node}
		l.readers = append(l.readers, r)
		l.repeat("ZooKeeper reads", 0.8, 10*time.Second, func() { _ = r.burst(true) })
		if node >= s.Members {
			l.repeat("Go reads", 0.5, 20*time.Second, func() { _ = l.readConcurrently(node) })
		}
	}
	l.repeat("writes", 0.6, 6*time.Second, func() {
		_ = l.write(l.faulty, rand.IntN(s.Nodes()), strongBulk, rand.IntN(60))
		_ = l.write(l.faulty, rand.IntN(s.Nodes()), cachedBulk, rand.IntN(4))
	})
	if s.Agents > 0 {
		l.repeat("link resets", 0.4, 4*time.Second, l.resetLink)
	}
	return l
}

func (l *extraLoad) chosen(part string, p float64) bool {
	return limits.Chosen(l.scenario.Seed, part, p)
}

// repeat calls step after random pauses until the faults end, if the seed selects that part.
func (l *extraLoad) repeat(part string, p float64, maxPause time.Duration, step func()) {
	if !l.chosen(part, p) {
		return
	}
	l.workers.Go(func() {
		for {
			select {
			case <-time.After(rand.N(maxPause)):
				step()
			case <-l.faulty.Done():
				return
			}
		}
	})
}

func (l *extraLoad) stop() {
	l.cancel()
	l.workers.Wait()
	l.pingers.Wait()
}

// stress returns the additions to the order search's own clients and faults.
func (l *extraLoad) stress() sessionorder.Stress {
	s := sessionorder.Stress{Progress: true}
	if l.chosen("padding", 0.6) {
		s.Padding = limits.LargeValue() / 3 // a multi with two values must fit in a frame
	}
	if l.chosen("pipelines", 0.5) {
		s.Pipeline = 100
	}
	if l.chosen("snapshots", 0.8) {
		s.Outrun = l.outrun
	}
	return s
}

// scaledZKConfig shrinks the client memory with the other sizes, and gives some agents little.
func scaledZKConfig(seed uint64, isAgent bool) ZKConfig {
	if limits.Shrink[int](limits.Sizes, 1<<20) == 1<<20 {
		return ZKConfig{}
	}
	memory := limits.Shrink[int64](limits.Sizes, 256<<20)
	if isAgent {
		memory >>= limits.Rand(seed, "client memory").IntN(4)
	}
	return ZKConfig{ClientMemory: memory, MaxFrame: memory / 16}
}

// node returns the latest member or agent on a node. If that has crashed, its calls fail.
func (l *extraLoad) node(i int) Node {
	if running, ok := l.nodes.running.Load(i); ok {
		return running.(Node)
	}
	if i < l.scenario.Members { // its server has yet to start
		return l.nodes.Node(i)
	}
	return l.nodes.Agent(i)
}

// concurrently makes n calls with a common deadline, and returns one of their errors.
func concurrently(ctx context.Context, n int, call func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithTimeout(ctx, calmTimeout)
	defer cancel()
	errs := make(chan error, n)
	for i := range n {
		go func() { errs <- call(ctx, i) }()
	}
	var failure error
	for range n {
		if err := <-errs; failure == nil {
			failure = err
		}
	}
	return failure
}

// write stores the first n values of a directory through a node.
func (l *extraLoad) write(ctx context.Context, node int, dir bulkDir, n int) error {
	const writers = 20
	return concurrently(ctx, min(n, writers), func(ctx context.Context, first int) error {
		for i := first; i < n; i += writers {
			if _, err := data.Put(ctx, l.node(node), dir.znode(i), bulkValue(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// outrun writes enough for several snapshots, because a member retains the log since the previous
// one. Small operations are the fastest way to raise the cost of replaying the log. It has no effect
// unless the seed has shrunk the snapshots' threshold.
func (l *extraLoad) outrun(ctx context.Context, leader, follower int) {
	// Otherwise the connection would deliver the entries once the partition has healed.
	defer l.nodes.net.Reset(l.nodes.Host(leader), l.nodes.Host(follower))
	// After two seconds without a quorum, the follower disconnects its clients.
	ctx, cancel := context.WithTimeout(ctx, time.Second+rand.N(time.Second))
	defer cancel()
	check := tiers.Op{Kind: tiers.OpCheck, Path: "/bulk", Version: tiers.AnyVersion}
	for range 3 {
		// The leader may have lost its quorum.
		_ = concurrently(ctx, 40, func(ctx context.Context, _ int) error {
			ops := append(slices.Repeat([]tiers.Op{check}, 100),
				tiers.Op{Kind: tiers.OpSetData, Path: "/bulk", Version: tiers.AnyVersion})
			_, err := l.node(leader).Tier().Submit(ctx, tiers.Txn{Ops: ops}).Wait(ctx)
			return err
		})
		time.Sleep(220 * time.Millisecond) // the leader checks five times per second whether one is due
	}
}

// resetLink breaks the upstream connection of a random agent or relay.
func (l *extraLoad) resetLink() {
	s := l.scenario
	node := s.Members + rand.IntN(s.Nodes()-s.Members)
	for _, upstream := range s.Upstream(node) {
		l.nodes.net.Reset(l.nodes.Host(node), l.nodes.Host(upstream))
	}
}

func (l *extraLoad) checkValue(node int, dir bulkDir, i int, got []byte) {
	if want := bulkValue(i); !bytes.Equal(got, want) && !l.sawWrongValue.Swap(true) {
		l.t.Errorf("seed %d: %s at node %d = %.20q with %d bytes, want %.20q with %d",
			l.scenario.Seed, dir.znode(i), node, got, len(got), want, len(want))
	}
}

// readConcurrently reads values and subtrees through the Go API. Its callbacks take time, as they
// do in a busy process.
func (l *extraLoad) readConcurrently(node int) error {
	a, cost := l.node(node), rand.N(2*time.Millisecond)
	return concurrently(l.ctx, 1+rand.IntN(strongBulk.values), func(ctx context.Context, i int) error {
		if i%20 == 19 {
			_, err := data.GetSubtree(ctx, a, subtreeBulk.path)
			return err
		}
		p := a.Tier().Follow(ctx, tiers.Query{Path: strongBulk.znode(i), Want: tiers.WantData}, nil)
		p.Then(func(tiers.Receipt, error) { time.Sleep(cost) })
		receipt, err := p.Wait(ctx)
		if err == nil {
			l.checkValue(node, strongBulk, i, receipt.View.Data)
		}
		return err
	})
}

// loadWatches starts a recursive watch on each value, so that the feeds exceed the link's queue.
func (l *extraLoad) loadWatches(node int) error {
	a := l.node(node)
	return concurrently(l.ctx, watchedBulk.values, func(ctx context.Context, i int) error {
		var last error
		for event, err := range data.Watch(ctx, a, watchedBulk.znode(i), data.Recursive()) {
			if err == nil {
				l.checkValue(node, watchedBulk, i, event.Value)
				return nil
			}
			last = err
		}
		return fmt.Errorf("watch %s: %w", watchedBulk.znode(i), errors.Join(last, ctx.Err()))
	})
}

// dial connects to a node's ZooKeeper port. Some connections read between 20 and 1,280 large values
// per second, and have a socket buffer for one.
func (l *extraLoad) dial(ctx context.Context, node int) (net.Conn, error) {
	c, err := l.nodes.Dial(ctx, node)
	if err != nil || !l.chosen("slow readers", 0.7) || rand.IntN(3) > 0 {
		return c, err
	}
	err = c.(interface{ SetReadBuffer(int) error }).SetReadBuffer(limits.LargeValue())
	return slowConn{c, 50 * time.Millisecond >> rand.IntN(7)}, err
}

// slowConn is a connection that takes perValue to read a large value.
type slowConn struct {
	net.Conn
	perValue time.Duration
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), limits.LargeValue())])
	time.Sleep(c.perValue * time.Duration(n) / time.Duration(limits.LargeValue()))
	return n, err
}

// loadedSimulation is the deployment of TestSessionOrder with an extraLoad.
type loadedSimulation struct {
	outageSimulation
	load *extraLoad
}

func (s loadedSimulation) Dial(ctx context.Context, node int) (net.Conn, error) {
	return s.load.dial(ctx, node)
}
