// Package faults injects reproducible faults into a simulated cluster. It defines a struct for each
// kind of fault, generates schedules from a seed, and provides a [Nemesis] that runs a schedule and
// logs its actions. It controls the cluster through the [Cluster] interface.
package faults

import (
	"math/rand/v2"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// Cluster is the interface through which a Nemesis controls a cluster. Its methods are called from
// one goroutine.
type Cluster interface {
	Members() []string   // the member names, in a stable order
	Leader() string      // the leader that a majority recognizes, or ""
	Running(string) bool // whether the member is running
	Host(member string) string
	Net() *simnet.Net
	Disk(member string) *simdisk.Disk
	Clock(member string) *Clock
	// Kill stops a member immediately, like SIGKILL or a power failure. The member may already be
	// down.
	Kill(member string, tail simdisk.Tail)
	// Stop starts a graceful shutdown of a member, without waiting for it.
	Stop(member string)
	// Start restarts a stopped member from its disk.
	Start(member string) error
	// Handover starts a leadership transfer if the member is the leader. It does not wait for the
	// result.
	Handover(member string)
	// SetVote asks the leader to promote or demote the member, without waiting. The most recent
	// call wins.
	SetVote(member string, votes bool)
	// Exchange selects which Strata version the member runs after its next start, and returns its
	// name. That is the newer version, or the older one if back is true and the cluster can still
	// be downgraded.
	Exchange(member string, back bool) (release string)
	// Retune selects settings for the member's next start that differ from the other members', and
	// returns a description of them.
	Retune(member string, r *rand.Rand) (settings string)
	// Raise asks the leader to raise the feature level, unless a member does not support it. It
	// does not wait, and returns a description of the attempt.
	Raise() string
}

// Fault is a failure that can be injected into a cluster. The zero value of each implementation is
// the simplest fault of its kind.
type Fault interface {
	// Kind returns the name of the fault type.
	Kind() string
	// Inject starts the fault, and returns a function that ends it and a description. heal is nil
	// for an instantaneous fault. r selects any parameters that the fault leaves unspecified.
	Inject(c Cluster, r *rand.Rand) (heal func() error, description string)
}

// Who selects the member that a fault affects. It is a member's name, or a constant such as Leader
// that is resolved when the fault is injected.
type Who string

const (
	Anyone   Who = ""
	Leader   Who = "leader" // a random member if there is no leader
	Follower Who = "follower"
)

// pick returns the name of the member that a fault with target w affects.
func (w Who) pick(c Cluster, r *rand.Rand) string {
	all := c.Members()
	switch w {
	case Anyone:
	case Leader:
		if l := c.Leader(); l != "" {
			return l
		}
	case Follower:
		l := c.Leader()
		for _, i := range r.Perm(len(all)) {
			if all[i] != l {
				return all[i]
			}
		}
	default:
		return string(w)
	}
	return all[r.IntN(len(all))]
}

// others returns all members except the named one.
func others(c Cluster, except string) (rest []string) {
	for _, m := range c.Members() {
		if m != except {
			rest = append(rest, m)
		}
	}
	return rest
}

// hosts returns the IP addresses of the given members.
func hosts(c Cluster, members []string) (ips []string) {
	for _, m := range members {
		ips = append(ips, c.Host(m))
	}
	return ips
}
