package server

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// newFault returns a random fault. Package faults supplies those that affect one node or the links
// between members. The others involve the ZooKeeper clients' hosts or the administrative API.
func (x *holderRun) newFault(r *rand.Rand) faults.Fault {
	names, members := x.cluster.names, x.scenario.Members
	member := randomChoice(r, faults.Anyone, faults.Leader)
	agent := faults.Who(randomChoice(r, names[members:]...))
	node := randomChoice(r, member, agent)
	partition := holderFault{"partition hosts", x.partitionHosts}
	freeze := holderFault{"isolate and freeze", x.isolateThenFreeze}
	choices := []faults.Fault{
		partition, partition, partition,
		faults.Partition{Shape: faults.Isolate, Who: node},
		freeze, freeze,
		faults.Partition{Shape: randomChoice(r, faults.Symmetric, faults.Bridge), Who: member},
		faults.Partition{
			Shape: randomChoice(r, faults.OneWay, faults.Deaf), Who: node, Link: r.IntN(2) == 0,
		},
		holderFault{"delay host", x.delayHost},
		holderFault{"reset connections", x.resetConnections},
		faults.Pause{Who: node},
		faults.Kill{Who: member, All: r.IntN(3) == 0},
		faults.Kill{Who: node},
		faults.Stop{Who: member},
		randomChoice[faults.Fault](r,
			faults.DiskStall{Who: member},
			faults.DiskSlow{Who: member, By: randomDuration(r, time.Second)},
			faults.DiskFail{Who: member, Writes: 3, Any: true},
			holderFault{"slow disks", x.slowAllDisks}),
		// Two voters remain. A crashed sole voter could commit writes that its disk has discarded.
		faults.Demote{Who: faults.Who(randomChoice(r, names[2:members]...))},
		x.cluster.stallLogs(),
		holderFault{"move route", x.moveRoute},
		holderFault{"end sessions", x.endSessions},
	}
	if x.restores {
		choices = append(choices, holderFault{"restore", x.restore})
	}
	return randomChoice(r, choices...)
}

// holderFault is a faults.Fault that is implemented by a method of holderRun.
type holderFault struct {
	kind   string
	inject func(r *rand.Rand) (heal func(), description string)
}

func (f holderFault) Kind() string { return f.kind }

func (f holderFault) Inject(_ faults.Cluster, r *rand.Rand) (func() error, string) {
	heal, description := f.inject(r)
	if heal == nil {
		return nil, description
	}
	return func() error { heal(); return nil }, description
}

// hosts returns the IP addresses of the nodes, followed by those of the ZooKeeper clients.
func (x *holderRun) hosts() (hosts []string) {
	for _, name := range x.cluster.names {
		hosts = append(hosts, x.cluster.Host(name))
	}
	for i := range zooKeeperHolders {
		hosts = append(hosts, zooKeeperHost(i))
	}
	return hosts
}

// randomMember returns a member, with a preference for the leader.
func (x *holderRun) randomMember(r *rand.Rand) string {
	member, preferLeader := randomChoice(r, x.cluster.Members()...), r.IntN(3) == 0
	if leader := x.cluster.Leader(); leader != "" && preferLeader {
		return leader
	}
	return member
}

// partitionHosts separates a member and some other hosts from the rest. A fifth of the agents and
// clients reach both sides.
func (x *holderRun) partitionHosts(r *rand.Rand) (func(), string) {
	member := x.cluster.index(x.randomMember(r))
	var inside, outside []string
	for i, host := range x.hosts() {
		switch side, isMember := r.IntN(5), i < x.scenario.Members; {
		case i == member, side == 0, side == 1 && !isMember:
			inside = append(inside, host)
		case side < 4 || isMember:
			outside = append(outside, host)
		}
	}
	return x.partition(inside, outside), fmt.Sprintf("%v from %v", inside, outside)
}

func (x *holderRun) partition(inside, outside []string) (heal func()) {
	x.cluster.net.Partition(inside, outside)
	return func() {
		for _, a := range inside {
			for _, b := range outside {
				x.cluster.net.Mend(a, b)
				x.cluster.net.Mend(b, a)
			}
		}
	}
}

// isolateThenFreeze partitions a node from the other nodes, and later stalls its connections to
// clients too. The node can respond to a holder whose lease it cannot renew, but it cannot close
// that connection when the lease ends.
func (x *holderRun) isolateThenFreeze(r *rand.Rand) (func(), string) {
	node, delay := r.IntN(x.scenario.Nodes()), 2*time.Second+randomDuration(r, 7*time.Second)
	nodes := x.hosts()[:x.scenario.Nodes()]
	host := nodes[node]
	heal := x.partition([]string{host}, slices.Delete(nodes, node, node+1))
	freeze := time.AfterFunc(delay, func() { x.cluster.net.Freeze(host) })
	return func() {
		freeze.Stop()
		synctest.Wait() // the timer may have fired at this instant
		x.cluster.net.Thaw(host)
		heal()
	}, fmt.Sprintf("%s after %v", x.cluster.names[node], delay)
}

// delayHost delays all traffic of a node, by more in the outbound direction.
func (x *holderRun) delayHost(r *rand.Rand) (func(), string) {
	name, limit := randomChoice(r, x.cluster.names...), randomDuration(r, 3*time.Second)
	for _, host := range x.hosts() {
		x.cluster.net.SetLinkDelay(x.cluster.Host(name), host, 0, limit)
		x.cluster.net.SetLinkDelay(host, x.cluster.Host(name), 0, limit/4)
	}
	return x.cluster.net.ClearLinkDelays, fmt.Sprintf("%s by up to %v", name, limit)
}

// resetConnections breaks the connections between 40 pairs of hosts, over about two seconds.
func (x *holderRun) resetConnections(r *rand.Rand) (func(), string) {
	hosts, source := x.hosts(), rand.New(rand.NewPCG(r.Uint64(), 0))
	nodes := hosts[:x.scenario.Nodes()]
	x.cluster.operations.Go(func() {
		for range 40 {
			x.cluster.net.Reset(randomChoice(source, nodes...), randomChoice(source, hosts...))
			time.Sleep(randomDuration(source, 100*time.Millisecond))
		}
	})
	return nil, "between random hosts"
}

func (x *holderRun) slowAllDisks(r *rand.Rand) (func(), string) {
	set := func(f simdisk.Faults) {
		for _, member := range x.cluster.Members() {
			x.cluster.Disk(member).Set(f)
		}
	}
	latency := randomDuration(r, 400*time.Millisecond)
	set(simdisk.Faults{Slow: latency})
	return func() { set(simdisk.Faults{}) }, fmt.Sprint("by ", latency)
}

// moveRoute moves the ZooKeeper clients' registrations to the strong tier. Healing moves them back.
// A move fails unless all members are reachable.
func (x *holderRun) moveRoute(r *rand.Rand) (func(), string) {
	member := x.randomMember(r)
	move := func(tier string) {
		x.cluster.operate(member, "route moves", func(ctx context.Context, node *coord.Node) error {
			_, err := node.ChangeRoutes(ctx, coord.RouteChange{
				Move: true, Set: []coord.Route{{Prefix: holderServicePath, Tier: tier}},
			})
			return err
		})
	}
	move(coord.TierStrong)
	return func() { move(coord.TierEventual) }, "through " + member
}

// endSessions partitions some hosts, and ends sessions through every member at the same time. Some
// of the holders therefore never learn of the request.
func (x *holderRun) endSessions(r *rand.Rand) (func(), string) {
	heal, partition := x.partitionHosts(r)
	for _, member := range x.cluster.Members() {
		x.endSession(r, member)
	}
	return heal, "while partitioning " + partition
}

// endSession ends the session of the first contender for a random lock, as a member sees it.
func (x *holderRun) endSession(r *rand.Rand, member string) {
	queue := randomChoice(r, sharedLocks...) + "/"
	x.cluster.operate(member, "ended sessions", func(ctx context.Context, node *coord.Node) error {
		var holder tiers.SessionID
		var first string
		for _, s := range node.SessionList() {
			for _, path := range s.Ephemerals {
				if !strings.HasPrefix(path, queue) {
					continue
				}
				if sequence := path[len(path)-10:]; holder == 0 || sequence < first {
					holder, first = s.ID, sequence
				}
			}
		}
		_, err := node.EndSession(ctx, holder, false)
		return err
	})
}

func (x *holderRun) restore(r *rand.Rand) (func(), string) {
	member := x.randomMember(r)
	x.cluster.operate(member, "restores", func(ctx context.Context, node *coord.Node) error {
		_, err := node.Restore(ctx, bytes.NewReader(x.backup.Bytes()))
		return err
	})
	return nil, "through " + member
}
