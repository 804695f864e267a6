package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
)

const (
	zooKeeperHolders  = 8
	holderConfigPath  = "/config/a"
	holderServicePath = "/services"
)

// sharedLocks are held for long times by all kinds of clients, so that a fault usually meets
// a holder and a waiting contender. The first is a read-write lock, and the others are mutexes.
var sharedLocks = []string{"/locks/shared-rw", "/locks/a", "/locks/b", "/locks/c", "/locks/d"}

func sharedRecipes(opts ...lock.Option) []lockholders.Recipe {
	recipes := []lockholders.Recipe{lockholders.RWMutex(sharedLocks[0], opts...)}
	for _, path := range sharedLocks[1:] {
		recipes = append(recipes, lockholders.Mutex(path, opts...))
	}
	return recipes
}

// busyRecipes use locks that Go clients hold briefly, so that a fault meets requests in flight.
func busyRecipes(opts ...lock.Option) []lockholders.Recipe {
	return []lockholders.Recipe{
		lockholders.Mutex("/locks/mutex", opts...),
		lockholders.RWMutex("/locks/rw", opts...),
		lockholders.Semaphore("/locks/semaphore", opts...),
		lockholders.Semaphore("/locks/curator", append(opts, lock.CuratorNames())...),
	}
}

// lockQueues returns the parents of the znodes that the contenders create.
func lockQueues() []string {
	return append([]string{
		"/locks/mutex", "/locks/rw", "/locks/semaphore", "/locks/semaphore-__lock__",
		"/locks/curator/locks", "/locks/curator/leases", httpLock,
	}, sharedLocks...)
}

// placeOf describes the position of a node in the topology.
func (x *holderRun) placeOf(node int) string {
	switch {
	case node < x.scenario.Members:
		return "at members"
	case x.scenario.Upstream(node)[0] < x.scenario.Members:
		return "at agents"
	}
	return "behind a relay"
}

// startGoClients runs three contenders on each node. They crash and restart with their node.
func (x *holderRun) startGoClients() {
	for node := range x.scenario.Nodes() {
		seeds := rand.New(rand.NewPCG(x.scenario.Seed, uint64(node)))
		x.cluster.Go(node, func(ctx context.Context) {
			var contenders sync.WaitGroup
			defer contenders.Wait()
			for i := range 3 {
				c := &lockholders.Contender{
					Name: fmt.Sprintf("go%d at %s", i, x.cluster.names[node]), Ledger: x.ledger,
					Node: x.cluster.lockNode(node), Rand: rand.New(rand.NewPCG(seeds.Uint64(), 0)),
					MaxWait: 10 * time.Second, MaxHold: 400 * time.Millisecond, Impatient: true,
					ReactionTime: 800 * time.Millisecond, // the default session's margin is a second
				}
				recipes := busyRecipes
				if i == 0 {
					recipes, c.MaxWait, c.MaxHold = sharedRecipes, 2*time.Minute, 30*time.Second
				}
				contenders.Go(func() { x.contend(ctx, node, c, recipes) })
			}
		})
	}
}

// contend takes random locks until the node crashes or the run drains.
func (x *holderRun) contend(
	ctx context.Context, node int, c *lockholders.Contender,
	recipes func(...lock.Option) []lockholders.Recipe,
) {
	x.unfinished.Store(c.Name, true)
	defer x.unfinished.Delete(c.Name)
	for ctx.Err() == nil && !x.draining.Load() {
		policy := lock.YieldAtExpiry()
		if c.Rand.IntN(6) == 0 {
			policy = lock.YieldOnDisconnect()
		}
		// A node that shuts down fails calls in many ways. Package lock checks the errors.
		outcome, _ := c.Contend(ctx, randomChoice(c.Rand, recipes(policy)...))
		if outcome != lockholders.NotGranted {
			x.checked.Add("Go grants "+x.placeOf(node), 1)
		}
		if outcome == lockholders.Lost && ctx.Err() == nil {
			x.checked.Add("lost Go locks", 1)
		}
		select {
		case <-time.After(randomDuration(c.Rand, 2*time.Second)):
		case <-ctx.Done():
		}
	}
}

// zooKeeperHost returns the IP address of a ZooKeeper client, which runs on a host of its own.
func zooKeeperHost(client int) string { return fmt.Sprint("10.0.1.", client+1) }

// newZooKeeperClient returns a client that connects to the members, to the agents, to one agent or
// to all nodes, depending on i.
func (x *holderRun) newZooKeeperClient(i int) *lockholders.ZooKeeperContender {
	var all []string
	for node := range x.scenario.Nodes() {
		all = append(all, x.cluster.simulation.Host(node)+simulatedClientPort)
	}
	members, agents := all[:x.scenario.Members], all[x.scenario.Members:]
	r := rand.New(rand.NewPCG(x.scenario.Seed, uint64(100+i)))
	name := fmt.Sprint("zk", i)
	x.unfinished.Store(name, true)
	return &lockholders.ZooKeeperContender{
		Name: name, Dial: x.cluster.net.Host(zooKeeperHost(i)).Dial, Ledger: x.ledger, Rand: r,
		Servers: [][]string{members, agents, {randomChoice(r, agents...)}, all}[i%4],

		SessionTimeout: randomChoice[time.Duration](r, 4, 10, 10, 20) * time.Second,
		MaxBackoff:     randomChoice[time.Duration](r, 1, 1, 20) * time.Second,
		MaxHold:        40 * time.Second,

		Locks: sharedLocks, Registration: holderServicePath + "/" + name,
		Reads: []string{holderServicePath, holderConfigPath},

		Draining:  x.draining.Load,
		OnDrained: func() { x.unfinished.Delete(name) },
		OnHold: func(server string, resumed bool) {
			if resumed {
				x.checked.Add("resumed ZooKeeper holders", 1)
			} else {
				x.checked.Add("ZooKeeper grants "+x.placeOf(slices.Index(all, server)), 1)
			}
		},
	}
}
