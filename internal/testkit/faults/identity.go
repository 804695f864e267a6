package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
)

// Orchestrator is a Cluster whose members can be rescheduled, like pods. Each member's name is a
// host name in Net. The faults in this file have no effect on other clusters.
type Orchestrator interface {
	Cluster
	// NewHost returns an IP address that has never been used.
	NewHost() string
	// Move sets the host on which a stopped member starts next, and updates its DNS record.
	Move(member, host string)
	// Wipe erases the disk of a stopped member, unless the cluster could not recover from that. It
	// reports whether it did.
	Wipe(member string) bool
	// StartNeighbour starts a member of another cluster, with the given name, on a free host.
	StartNeighbour(name, host string) (stop func() error)
}

const notOrchestrated = "skipped: the cluster cannot reschedule members"

// ReuseAddress kills two members and restarts the second at the address of the first. When the
// fault heals, the first starts at a new address.
type ReuseAddress struct{ Who Who }

func (ReuseAddress) Kind() string { return "address reuse" }

func (f ReuseAddress) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	o, ok := c.(Orchestrator)
	if !ok {
		return nil, notOrchestrated
	}
	dead, successor := killPair(c, f.Who, r)
	o.Move(successor, vacate(o, dead))
	err := c.Start(successor)
	return func() error { return errors.Join(err, restart(c, dead)) },
		fmt.Sprintf("%s takes the address of %s", successor, dead)
}

// SwapAddresses kills two members, which restart at each other's address.
type SwapAddresses struct{ Who Who }

func (SwapAddresses) Kind() string { return "address swap" }

func (f SwapAddresses) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	o, ok := c.(Orchestrator)
	if !ok {
		return nil, notOrchestrated
	}
	a, b := killPair(c, f.Who, r)
	hostA, hostB := c.Host(a), c.Host(b)
	o.Move(a, hostB)
	o.Move(b, hostA)
	return func() error { return errors.Join(restart(c, a), restart(c, b)) }, a + " and " + b
}

// WipeDisk kills a member, which restarts with an empty disk and its old name and flags.
type WipeDisk struct{ Who Who }

func (WipeDisk) Kind() string { return "wiped disk" }

func (f WipeDisk) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	o, ok := c.(Orchestrator)
	if !ok {
		return nil, notOrchestrated
	}
	member := f.Who.pick(c, r)
	c.Kill(member, 0)
	description := member
	if !o.Wipe(member) {
		description += " keeps its disk"
	}
	return func() error { return restart(c, member) }, description
}

// Neighbour kills a member and gives its address to a member of another cluster that has the same
// name. When the fault heals, the neighbour stops and the member starts at a new address.
type Neighbour struct{ Who Who }

func (Neighbour) Kind() string { return "neighbouring cluster" }

func (f Neighbour) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	o, ok := c.(Orchestrator)
	if !ok {
		return nil, notOrchestrated
	}
	member := f.Who.pick(c, r)
	c.Kill(member, 0)
	stop := o.StartNeighbour(member, vacate(o, member))
	return func() error { return errors.Join(restart(c, member), stop()) }, "in place of " + member
}

// NameFailure makes DNS lookups of a member's name fail.
type NameFailure struct{ Who Who }

func (NameFailure) Kind() string { return "name failure" }

func (f NameFailure) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := f.Who.pick(c, r)
	restore := c.Net().FailName(member)
	return func() error { restore(); return nil }, member
}

// AnyIdentity returns a random fault that changes members' addresses or disks. It also returns
// partitions and kills, because mistaking one member for another is harmful only when the real
// majority is unavailable.
func AnyIdentity(r *rand.Rand) Fault {
	target := []Who{Anyone, Leader, Follower}[r.IntN(3)]
	all := []Fault{
		ReuseAddress{target}, ReuseAddress{Follower}, SwapAddresses{target}, WipeDisk{target},
		Neighbour{target}, NameFailure{target}, Kill{Who: target}, Partition{Shape: Symmetric},
	}
	return all[r.IntN(len(all))]
}

// killPair kills the chosen member and a random other one.
func killPair(c Cluster, target Who, r *rand.Rand) (first, second string) {
	first = target.pick(c, r)
	rest := others(c, first)
	second = rest[r.IntN(len(rest))]
	c.Kill(first, 0)
	c.Kill(second, 0)
	return first, second
}

// vacate moves a stopped member to a new host and returns its previous one.
func vacate(o Orchestrator, member string) string {
	host := o.Host(member)
	o.Move(member, o.NewHost())
	return host
}

func restart(c Cluster, member string) error {
	if c.Running(member) {
		return nil
	}
	return c.Start(member)
}
