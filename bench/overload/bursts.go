package overload

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

const (
	holders = 12
	// quorumLossMessage begins a Strata member's warning that it has lost the quorum, or lags.
	quorumLossMessage = "entering read-only mode"

	burstHeader = "| Burst | System | Cores per member | Locks lost | Pause in writes | The burst's work |\n|---|---|--:|--:|--:|---|"
	idleHeader  = "| Load | System | CPU time without clients | With clients | Per client |\n|---|---|--:|--:|--:|"
)

// measurement is a load that runs under a CPU quota.
type measurement struct {
	name   string
	header string // of its table
	tls    bool
	// instances is the size of the service, whose first instances embed the members. If it is 0,
	// the members are servers.
	instances int
	perform   func(*trial, context.Context) (cells []string, err error)
}

var measurements = []measurement{
	{name: "fleet", header: burstHeader, perform: (*trial).loadFromFleet},
	{name: "reader", header: burstHeader, perform: (*trial).readFromOneClient},
	{name: "crash", header: burstHeader, tls: true, perform: (*trial).crashFollower},
	{name: upgrade, header: burstHeader, tls: true, perform: (*trial).upgradeMembers},
	{name: "herd", header: burstHeader, tls: true, instances: members, perform: (*trial).crashFollower},
	{name: "busy-members", header: spikeHeader, tls: true, instances: members, perform: (*trial).spikeMembers},
	{name: "busy-clients", header: spikeHeader, tls: true, instances: 2 * members, perform: (*trial).spikeClients},
	{name: "idle", header: idleHeader, perform: (*trial).measureIdleCost},
}

func (m measurement) appliesTo(system string) bool {
	return system == strata || m.name != upgrade && m.instances == 0
}

// loadFromFleet starts many clients concurrently, each of which reads the subtree once.
func (t *trial) loadFromFleet(ctx context.Context) ([]string, error) {
	if err := t.prepareReads(ctx); err != nil {
		return nil, err
	}
	fleet, began := t.newGroup(burst.Load, t.fleet), time.Now()
	fleet.Opening = fleet.Clients
	if err := t.launch(ctx, fleet); err != nil {
		return nil, err
	}
	if err := t.poll(ctx, t.limit, fleet.allStarted); err != nil {
		return nil, err
	}
	work := fleet.describeLoads(time.Since(began))
	if !fleet.allStarted() {
		t.violatef("the burst did not end: %s (last error %q)", work, fleet.LastError)
	}
	fleet.stop()
	return t.summarize(ctx, t.settle, work)
}

// readFromOneClient keeps reading the subtree from many goroutines, starting at the leader.
func (t *trial) readFromOneClient(ctx context.Context) ([]string, error) {
	if err := t.prepareReads(ctx); err != nil {
		return nil, err
	}
	reader, began := t.newGroup(burst.Read, 1), time.Now()
	reader.Callers = t.callers
	reader.Servers = slices.Concat(reader.Servers[t.leader:], reader.Servers[:t.leader])
	if err := t.launch(ctx, reader); err != nil {
		return nil, err
	}
	if err := t.observe(ctx, t.window); err != nil {
		return nil, err
	}
	if reader.Reads == 0 {
		t.violatef("no read of the subtree succeeded (last error %q)", reader.LastError)
	}
	work := reader.describeLoads(time.Since(began))
	reader.stop()
	return t.summarize(ctx, t.settle, work)
}

// describeLoads also counts the values of incomplete loads, because ZooKeeper serves all loads
// concurrently, and may complete none in time.
func (g *group) describeLoads(took time.Duration) string {
	return fmt.Sprintf("%d loads (%.2f million values) in %.0f s", g.Reads, float64(g.Values)/1e6,
		took.Seconds())
}

// prepareReads creates the subtree, warms up each member's read path, starts the holders and lowers
// the quotas.
func (t *trial) prepareReads(ctx context.Context) error {
	fill, warmup := t.newGroup(burst.Fill, maxOpening), t.newGroup(burst.Read, members)
	if err := t.start(ctx, fill, warmup); err != nil {
		return err
	}
	fill.stop()
	if err := t.observe(ctx, t.settle/2); err != nil {
		return err
	}
	warmup.stop()
	if err := t.startHolders(ctx); err != nil {
		return err
	}
	return t.cluster.SetCPUQuota(t.quota, 0, 1, 2)
}

// startHolders starts the lock holders, and records the state of the cluster before the burst.
func (t *trial) startHolders(ctx context.Context) (err error) {
	first, second := t.newGroup(burst.Write, holders/2), t.newGroup(burst.Write, holders/2)
	if t.instances == 0 { // an embedded member has no ZooKeeper listener
		second.Go, second.Servers = false, t.cluster.Servers() // for Strata, these are ZooKeeper clients
	}
	if err := t.start(ctx, first, second); err != nil {
		return err
	}
	t.quorumLosses = t.cluster.CountInLogs(quorumLossMessage)
	t.leader, err = t.cluster.Leader(ctx)
	return err
}

// crashFollower kills a follower that serves idle clients, and restarts it immediately.
func (t *trial) crashFollower(ctx context.Context) ([]string, error) {
	if err := t.start(ctx, t.newGroup(burst.Session, t.herd)); err != nil {
		return nil, err
	}
	if err := t.startHolders(ctx); err != nil {
		return nil, err
	}
	if err := t.observe(ctx, t.settle/2); err != nil { // the members finish the work of the setup
		return nil, err
	}
	if err := t.cluster.SetCPUQuota(t.quota, 0, 1, 2); err != nil {
		return nil, err
	}
	follower := (t.leader + 1) % members
	t.restarted[follower] = true
	t.cluster.Kill(follower)
	if err := t.cluster.Restart(follower); err != nil {
		return nil, err
	}
	return t.awaitHerd(ctx)
}

// upgradeMembers replaces the members of the previous release one by one. Most clients are of that
// release too, and more of them call agent.Open during each restart. A member gets its low quota
// with its upgrade, so that the result depends only on how this build handles the herd.
func (t *trial) upgradeMembers(ctx context.Context) ([]string, error) {
	previousClients := func(n int) *group {
		g := t.newGroup(burst.Session, n)
		g.driver = filepath.Join(t.previous, "driver")
		return g
	}
	if err := t.start(ctx, previousClients(t.herd/2), t.newGroup(burst.Session, t.herd/5)); err != nil {
		return nil, err
	}
	if err := t.startHolders(ctx); err != nil {
		return nil, err
	}
	t.cluster.SetProgram(cluster.Strata(t.binary))
	for i := range members {
		if err := t.cluster.Wait(ctx); err != nil {
			return nil, err
		}
		t.restarted[i] = true
		if err := t.cluster.Terminate(i); err != nil {
			return nil, err
		}
		arrivals := previousClients(t.herd / 10)
		arrivals.Opening = arrivals.Clients
		if err := t.launch(ctx, arrivals); err != nil {
			return nil, err
		}
		if err := t.cluster.SetCPUQuota(t.quota, i); err != nil {
			return nil, err
		}
		if err := t.cluster.Restart(i); err != nil {
			return nil, err
		}
	}
	return t.awaitHerd(ctx)
}

// awaitHerd waits until all idle clients have stayed connected for t.settle.
func (t *trial) awaitHerd(ctx context.Context) ([]string, error) {
	var clients, connected, lost int
	var took time.Duration // until the latest poll that found a disconnected client
	began := time.Now()
	err := t.poll(ctx, t.limit+t.settle, func() bool {
		clients, connected, lost = 0, 0, 0
		for _, g := range t.groups {
			if g.Role == burst.Session {
				clients += g.Clients
				connected += g.Connected
				lost += len(g.Lost)
			}
		}
		if connected < clients {
			took = time.Since(began)
		}
		return took > t.limit || time.Since(began) > took+t.settle
	})
	if err != nil {
		return nil, err
	}
	work := fmt.Sprintf("%d of %d connected after %.0f s; %d sessions lost", connected, clients,
		took.Seconds(), lost)
	if connected < clients {
		t.violatef("the burst did not end: %s", work)
	}
	return t.summarize(ctx, 0, work)
}

// summarize waits for late losses, records the violations, and returns the cells of a burst.
func (t *trial) summarize(ctx context.Context, wait time.Duration, work string) ([]string, error) {
	if err := t.observe(ctx, wait); err != nil {
		return nil, err
	}
	if n := t.cluster.CountInLogs(quorumLossMessage) - t.quorumLosses; n > 0 {
		t.violatef("the members logged %q %d times", quorumLossMessage, n)
	}
	for i := range members {
		if !t.cluster.Running(i) {
			return nil, fmt.Errorf("member %d has exited", i+1)
		}
	}
	var lost int
	var pause time.Duration
	for _, g := range t.groups {
		t.checkGroup(g)
		if g.Role == burst.Write {
			lost += len(g.Lost)
			pause = max(pause, g.Pause)
		}
	}
	return []string{fmt.Sprint(t.quota), fmt.Sprintf("%d of %d", lost, holders),
		fmt.Sprintf("%.1f s", pause.Seconds()), work}, nil
}

// checkGroup records the violations that a group's final status shows.
func (t *trial) checkGroup(g *group) {
	if g.Rejections > 0 {
		t.violatef("clients reported rejected credentials %d times (last error %q)", g.Rejections, g.LastError)
	}
	if g.Role != burst.Write {
		return
	}
	if g.SinceWrite > burst.SessionTimeout {
		t.violatef("a holder has not resumed its writes (last error %q)", g.LastError)
	}
	for _, i := range g.Lost {
		switch member := i % members; {
		case g.Go:
			t.violatef("a Go client that started at member %d lost its lock", member+1)
		case !t.restarted[member]: // a ZooKeeper client that must reconnect has no priority
			t.violatef("a ZooKeeper client that started at member %d lost its lock", member+1)
		}
	}
}

// measureIdleCost compares the members' CPU time without clients and with idle ones.
func (t *trial) measureIdleCost(ctx context.Context) ([]string, error) {
	before, err := cluster.IdleCPU(ctx, t.cluster.PIDs(), t.settle/4, t.window/4)
	if err != nil {
		return nil, err
	}
	fill, idle := t.newGroup(burst.Fill, 1), t.newGroup(burst.Watch, t.idle)
	fill.Keys = 0
	if err := t.start(ctx, fill, idle); err != nil {
		return nil, err
	}
	fill.stop()
	after, err := cluster.IdleCPU(ctx, t.cluster.PIDs(), t.settle, t.window/2)
	if err != nil {
		return nil, err
	}
	if err := idle.refresh(); err != nil {
		return nil, err
	}
	if len(idle.Lost) > 0 {
		return nil, fmt.Errorf("%d idle clients lost their locks", len(idle.Lost))
	}
	return []string{fmt.Sprintf("%.1f ms/s", before*1e3), fmt.Sprintf("%.1f ms/s", after*1e3),
		fmt.Sprintf("%.0f µs/s", (after-before)*1e6/float64(t.idle))}, nil
}
