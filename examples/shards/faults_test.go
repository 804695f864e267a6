//go:build long

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/shard"
)

var (
	firstSeed = flag.Uint64("store.seed", 1, "first seed of TestStoreLosesNoAcknowledgedWrite")
	seeds     = flag.Uint64("store.seeds", 4, "number of consecutive seeds to run")
)

const (
	members = 3
	// recoveryTimeout limits how long the store may take to recover once the faults have ended.
	recoveryTimeout = 5 * time.Minute
)

// TestStoreLosesNoAcknowledgedWrite runs random fault schedules. The instances run on the members
// for odd seeds, and on agents for even ones. A seed takes about a second; for a full campaign, run
//
//	go test -tags long ./examples/shards -store.seeds 200
func TestStoreLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	for i := range *seeds {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				time.AfterFunc(2*time.Hour, func() { panic(t.Name() + " timed out on fake time") })
				runSchedule(t, seed)
			})
		})
	}
}

func runSchedule(t *testing.T, seed uint64) {
	d := newDeployment(t, seed)
	defer d.logStateIfFailed()
	w := startWorkload(t, d)
	defer w.stop()
	w.awaitWrites()
	faults := []func(){
		d.quorumOutage, d.partition, d.crashLoop, d.outageAfterCrash, d.crashAfterPartition,
		d.rollingDeploy,
	}
	for range 4 {
		faults[d.rnd.IntN(len(faults))]()
		d.pause(0, 5*time.Second)
	}
	w.awaitWrites()
	d.awaitReady()
	w.stop()
	for _, key := range w.acknowledged {
		await(t, "a read of "+key, func() bool { return w.verify(t.Context(), key) })
	}
	t.Logf("read back %d acknowledged writes", len(w.acknowledged))
}

// await polls a condition on fake time.
func await(t *testing.T, description string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(500 * time.Millisecond) {
		if time.Since(start) > recoveryTimeout {
			t.Fatalf("timed out waiting for %s", description)
		}
	}
}

// deployment runs one instance of the store on each of its hosts.
type deployment struct {
	t        *testing.T
	rnd      *rand.Rand
	cluster  *coordtest.Cluster
	hosts    []*host
	observer int // an agent that never crashes
	grace    time.Duration
	limit    int // each instance's MaxCopies
}

type host struct {
	index   int
	version int             // part of the instance's name and address
	deploy  chan chan error // requests a replacement of the instance
	servers sync.Map        // the running instances, by address
}

func newDeployment(t *testing.T, seed uint64) *deployment {
	d := &deployment{t: t, rnd: rand.New(rand.NewPCG(seed, 0)),
		cluster: coordtest.NewCluster(t, members, coordtest.Seed(seed))}
	d.observer = d.cluster.AddAgent()
	d.grace = time.Duration(d.rnd.IntN(2)) * 20 * time.Second
	indexes := []int{0, 1, 2}
	if seed%2 == 0 {
		indexes = nil
		for range 4 {
			indexes = append(indexes, d.cluster.AddAgent())
		}
	}
	if seed%4 < 2 {
		d.limit = shards * minReplicas / (len(indexes) - 1) // suffices after the loss of one zone
	}
	for _, i := range indexes {
		h := &host{index: i, deploy: make(chan chan error)}
		d.hosts = append(d.hosts, h)
		d.cluster.Go(i, func(ctx context.Context) { d.runHost(ctx, h) })
	}
	return d
}

func (d *deployment) transport(i int) *http.Transport {
	network := d.cluster.Network(i)
	return &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return network.Dial(ctx, addr)
	}}
}

// runHost runs the host's instance until the host crashes.
func (d *deployment) runHost(ctx context.Context, h *host) {
	transport := d.transport(h.index)
	defer transport.CloseIdleConnections()
	defer h.servers.Clear()
	for s := d.startInstance(ctx, h, transport); s != nil; {
		select {
		case <-ctx.Done():
			s.close()
			return
		case done := <-h.deploy:
			h.version++
			old := s
			s = d.startInstance(ctx, h, transport)
			done <- old.shutdown(ctx)
		}
	}
}

// startInstance retries until the instance has joined. It returns nil if ctx is done first.
func (d *deployment) startInstance(ctx context.Context, h *host, transport http.RoundTripper) *server {
	var node strata.Client
	if h.index < members {
		node = d.cluster.Node(h.index)
	} else {
		node = d.cluster.Agent(h.index)
	}
	addr := fmt.Sprint(d.cluster.Host(h.index), ":", 8000+h.version)
	for ; ctx.Err() == nil; sleep(ctx, time.Second) {
		listener, err := d.cluster.Network(h.index).Listen(addr)
		if err != nil {
			continue
		}
		s, err := startServer(ctx, node, listener, transport, shard.Config{
			Name: fmt.Sprintf("host%d-v%d", h.index, h.version), Zone: fmt.Sprint("zone", h.index),
			RestartGrace: d.grace, PrepareTimeout: 15 * time.Second, MaxCopies: d.limit,
		})
		if err == nil {
			h.servers.Store(addr, s)
			return s
		}
	}
	return nil
}

// awaitReady waits until the readiness probe of every host's instance passes.
func (d *deployment) awaitReady() {
	client := &http.Client{Transport: d.transport(d.observer), Timeout: time.Second}
	defer client.CloseIdleConnections()
	for _, h := range d.hosts {
		url := fmt.Sprint("http://", d.cluster.Host(h.index), ":", 8000+h.version, "/ready")
		await(d.t, url, func() bool {
			_, err := call(d.t.Context(), client, http.MethodGet, url, nil)
			return err == nil
		})
	}
}

// logStateIfFailed logs the group's status, and each shard's in-sync set and running replicas.
func (d *deployment) logStateIfFailed() {
	if !d.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), 30*time.Second)
	defer cancel()
	observer := d.cluster.Agent(d.observer)
	status, err := shard.Inspect(ctx, observer, group)
	d.t.Logf("Inspect() = %+v, %v", status, err)
	for n := range shards {
		set, err := readInSync(ctx, observer, n)
		d.t.Logf("readInSync(%d) = %v, %v; running replicas: %v", n, set, err, d.runningReplicas(n, nil))
	}
}

// runningReplicas returns the replicas of shard n on all hosts but excluded, which may be nil.
func (d *deployment) runningReplicas(n int, excluded *host) (refs []replicaRef) {
	for _, h := range d.hosts {
		for _, s := range h.servers.Range {
			if r := s.(*server).replicas[n].Load(); r != nil && h != excluded {
				refs = append(refs, r.ref)
			}
		}
	}
	return refs
}

func (d *deployment) pause(low, high time.Duration) {
	time.Sleep(low + time.Duration(d.rnd.Int64N(int64(high-low))))
}

func (d *deployment) randomHost() *host { return d.hosts[d.rnd.IntN(len(d.hosts))] }

// crash stops a host as soon as every shard has an in-sync replica on another host.
func (d *deployment) crash(victim *host) {
	await(d.t, "in-sync replicas on other hosts", func() bool {
		ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Second)
		defer cancel()
		for n := range shards {
			set, _ := readInSync(ctx, d.cluster.Agent(d.observer), n)
			survivors := d.runningReplicas(n, victim)
			if !slices.ContainsFunc(set, func(ref replicaRef) bool { return slices.Contains(survivors, ref) }) {
				return false
			}
		}
		return true
	})
	d.cluster.Crash(victim.index)
}

// quorumOutage separates the members from each other, usually for longer than a session timeout.
// The agents stay connected to one of them.
func (d *deployment) quorumOutage() {
	first := d.rnd.IntN(members)
	d.cluster.Partition([]int{first}, []int{(first + 1) % members})
	d.pause(5*time.Second, 30*time.Second)
	d.cluster.Heal()
}

func (d *deployment) partition() {
	minority := []int{d.randomHost().index, d.rnd.IntN(members)}
	d.cluster.Partition(slices.Compact(minority[:1+d.rnd.IntN(2)]))
	d.pause(time.Second, 25*time.Second)
	d.cluster.Heal()
}

func (d *deployment) crashLoop() {
	victim := d.randomHost()
	for range 1 + d.rnd.IntN(4) {
		d.crash(victim)
		d.pause(0, 12*time.Second)
		d.cluster.Restart(victim.index)
		d.pause(0, 4*time.Second)
	}
}

// outageAfterCrash leaves some shards with one replica, and then takes away the quorum or isolates
// another host.
func (d *deployment) outageAfterCrash() {
	victim := d.randomHost()
	d.crash(victim)
	d.pause(0, 12*time.Second)
	[]func(){d.quorumOutage, d.partition}[d.rnd.IntN(2)]()
	d.cluster.Restart(victim.index)
}

// crashAfterPartition lets a host's replicas miss writes, and reconnects it as another crashes.
func (d *deployment) crashAfterPartition() {
	order := d.rnd.Perm(len(d.hosts))
	isolated, victim := d.hosts[order[0]], d.hosts[order[1]]
	d.cluster.Isolate(isolated.index)
	d.pause(10*time.Second, 25*time.Second)
	d.crash(victim)
	d.cluster.Heal()
	d.pause(0, 15*time.Second)
	d.cluster.Restart(victim.index)
}

// rollingDeploy replaces every instance, and interrupts some of the replacements with a fault.
func (d *deployment) rollingDeploy() {
	for _, h := range d.hosts {
		d.t.Logf("replace the instance on node %d", h.index)
		done := make(chan error, 1)
		select {
		case h.deploy <- done:
		case <-time.After(recoveryTimeout):
			d.t.Fatalf("the instance on node %d has not started", h.index)
		}
		if faults := []func(){d.quorumOutage, d.partition}; d.rnd.IntN(4) == 0 {
			d.pause(0, 2*time.Second)
			faults[d.rnd.IntN(2)]()
		}
		await(d.t, "the old instance to drain", func() bool { return len(done) > 0 })
		if err := <-done; err != nil {
			d.t.Errorf("shut down the old instance on node %d: %v", h.index, err)
		}
	}
}

// workload writes new keys to every shard, and reads back earlier ones.
type workload struct {
	t     *testing.T
	store client
	stop  func()

	mu           sync.Mutex
	acknowledged []string
	counts       [shards]int
}

func startWorkload(t *testing.T, d *deployment) *workload {
	router, err := shard.Follow(t.Context(), d.cluster.Agent(d.observer), group)
	if err != nil {
		t.Fatal(err)
	}
	transport := d.transport(d.observer)
	t.Cleanup(router.Close)
	t.Cleanup(transport.CloseIdleConnections)
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	w := &workload{t: t, store: newClient(router, transport), stop: func() { cancel(); writers.Wait() }}
	for n := range shards {
		writers.Go(func() {
			var previous string
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprint("key-", i)
				if router.Lookup(key).Shard != n {
					continue
				}
				if previous != "" {
					w.verify(ctx, previous)
				}
				if w.write(ctx, n, key) {
					previous = key
				}
				sleep(ctx, time.Duration(400+50*n)*time.Millisecond)
			}
		})
	}
	return w
}

func (w *workload) write(ctx context.Context, n int, key string) (acknowledged bool) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if w.store.put(ctx, key, "value of "+key) != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged = append(w.acknowledged, key)
	w.counts[n]++
	return true
}

// verify fails the test if the store has lost key. It returns false if the store is unavailable.
func (w *workload) verify(ctx context.Context, key string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	value, err := w.store.get(ctx, key)
	if err != nil && !errors.Is(err, errNotFound) {
		return false
	}
	if value != "value of "+key {
		w.t.Errorf("get(%s) = %q, %v, want the acknowledged value", key, value, err)
	}
	return true
}

// awaitWrites waits until every shard has acknowledged another write.
func (w *workload) awaitWrites() {
	counts := func() [shards]int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.counts
	}
	for n, before := range counts() {
		await(w.t, fmt.Sprint("a write to shard ", n), func() bool { return counts()[n] > before })
	}
}
