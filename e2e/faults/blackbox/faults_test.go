//go:build foreign

package blackbox

import (
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

var memberTopologies = []topology{direct, viaAgent, viaRelay, mixed}

// majorFaults last longer than a session timeout, or change addresses, membership or stored data.
// Two at once could destroy a majority of the disks, so a round has only one.
var majorFaults = []fault{
	{name: "partition", inject: partitionMinority},
	{name: "shifting-partition", inject: shiftPartition},
	{name: "isolate-agent", inject: isolateAgents},
	{name: "restore", inject: restoreBackup},
	{name: "wipe", inject: wipeVoter},
	{name: "address-reuse", inject: reuseAddress},
	{name: "address-swap", inject: swapAddresses},
	{name: "neighbour", inject: startNeighbour, exclusive: true},
	{name: "wipe-founder", inject: wipeFounder, topologies: memberTopologies, exclusive: true},
	{name: "scale-up", inject: scaleUp, topologies: memberTopologies},
	{name: "scale-down", inject: scaleDown, topologies: []topology{auto}, exclusive: true},
	{name: "replace-seeds", inject: replaceSeeds, topologies: []topology{auto}, exclusive: true},
	{name: "change-release", inject: changeRelease, topologies: []topology{mixed}},
}

// minorFaults may overlap with each other and with a major fault.
var minorFaults = []fault{
	{name: "kill", inject: killProcesses},
	{name: "terminate", inject: terminateProcess},
	{name: "pause", inject: pauseProcess},
	{name: "hang", inject: hangThenKill},
	{name: "one-way", inject: blockOneWay},
	{name: "bridge", inject: blockOneLink},
	{name: "reset", inject: resetConnections},
	{name: "dns", inject: failLookups, needsDNS: true},
}

// some returns a random subset that is not empty.
func (x *nemesis) some(nodes []*node) []*node {
	return shuffled(x.rng, nodes)[:1+x.rng.IntN(len(nodes))]
}

func (x *nemesis) daemons() []*node { return slices.Concat(x.voters, x.relays, x.agents) }

func (x *nemesis) splitVoters() (minority, majority []*node) {
	size := 1 + x.rng.IntN(len(x.voters)/2)
	return x.voters[:size], x.voters[size:]
}

// splitEdges divides the nodes that connect to the voters into two halves.
func (x *nemesis) splitEdges() (a, b []*node) {
	edges := shuffled(x.rng, slices.Concat(x.edges(), without(x.servers, x.voters...)))
	return edges[:len(edges)/2], edges[len(edges)/2:]
}

func killProcesses(x *nemesis) {
	defer x.kill(pick(x.rng, x.voters[:1], x.voters, x.some(x.daemons()))...)()
	x.wait(0, 5)
}

func terminateProcess(x *nemesis) {
	n := pick(x.rng, x.daemons()...)
	x.shutdown(n)
	x.wait(0, 3)
	x.start(n)
}

func pauseProcess(x *nemesis) {
	defer x.pause(pick(x.rng, slices.Concat(x.daemons(), x.clients)...))()
	x.wait(1, 10)
}

// hangThenKill loses the requests and events that queue up while a server is unresponsive.
func hangThenKill(x *nemesis) {
	for _, n := range shuffled(x.rng, slices.Concat(x.voters, x.relays))[:2] {
		resume := x.pause(n)
		x.wait(0.5, 3)
		x.kill(n)()
		resume()
		x.wait(1, 3)
	}
}

func blockOneWay(x *nemesis) {
	from := x.voters[:1]
	to := x.some(slices.Concat(x.voters[1:], x.edges()))
	if x.coin() {
		from, to = to, from
	}
	defer x.block(fmt.Sprint(from, " -> ", to), links(from, to))()
	x.wait(2, 10)
}

func blockOneLink(x *nemesis) {
	defer x.partition(x.voters[:1], x.voters[1:2])()
	x.wait(2, 10)
}

// resetConnections aborts the TCP connections in the namespaces of some nodes.
func resetConnections(x *nemesis) {
	for range 3 {
		x.apply("reset connections of", func(n *node) {
			x.require(n.host.Command(x.ctx, "ss", "--kill", "--tcp", "state", "established").Run())
		}, shuffled(x.rng, slices.Concat(x.daemons(), x.clients))[:2])
		x.wait(0.5, 2)
	}
}

func failLookups(x *nemesis) {
	code := pick(x.rng, dns.RcodeNameError, dns.RcodeServerFailure, dropQuery)
	defer x.failDNS(code, x.some(x.servers)...)()
	x.wait(4, 12)
}

func partitionMinority(x *nemesis) {
	minority, majority := x.splitVoters()
	near, far := x.splitEdges()
	defer x.partition(slices.Concat(minority, near), slices.Concat(majority, far))()
	x.wait(12, 17)
}

// shiftPartition forces clients to fail over to members that have already lost their quorum, and
// then moves the partition to other clients.
func shiftPartition(x *nemesis) {
	minority, majority := x.splitVoters()
	first, second := x.splitEdges()
	// Idle clients can complete the failover, so they join the group whose leases will expire.
	idle := without(x.idle, x.voters...)
	first, second = slices.Concat(without(first, idle...), idle), without(second, idle...)
	defer x.partition(minority, majority)()
	x.wait(3, 7)
	heal := x.partition(first, slices.Concat(majority, second))
	x.wait(14, 17)
	defer x.partition(second, slices.Concat(majority, first))()
	heal()
	x.wait(3, 12)
}

// isolateAgents disconnects agents and clients from all servers, and may restart the agents from
// their disk caches.
func isolateAgents(x *nemesis) {
	isolated, others := x.splitEdges()
	defer x.partition(isolated, slices.Concat(x.voters, others))()
	x.wait(1, 5)
	if x.coin() {
		x.kill(without(isolated, x.clients...)...)()
	}
	x.wait(11, 13)
}
