//go:build foreign

package blackbox

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

// reuseAddress restarts a voter at the address of a dead one, and then puts it in a minority that
// would have a quorum if it were counted twice.
func reuseAddress(x *nemesis) {
	half := len(x.voters) / 2
	minority, majority := x.voters[:half], x.voters[half:]
	moved, dead := minority[half-1], majority[0]
	x.kill(moved, dead)
	x.swapAddrs(moved, dead)
	x.swapAddrs(dead, x.neighbour)
	x.start(moved)
	x.wait(4, 8)
	near, far := x.splitEdges()
	defer x.partition(slices.Concat(minority, near), slices.Concat(majority, far))()
	x.start(dead)
	x.wait(8, 14)
}

func swapAddresses(x *nemesis) {
	restart := x.kill(x.voters[:2]...)
	x.swapAddrs(x.voters[0], x.voters[1])
	restart()
	x.wait(4, 8)
}

// startNeighbour gives a voter's address and DNS record to a second cluster, and restarts the other
// voters so that agents fail over.
func startNeighbour(x *nemesis) {
	restart := x.kill(x.voters[0])
	x.swapAddrs(x.voters[0], x.neighbour)
	x.resolver.stale.Store(x.voters[0], x.neighbour.host.Addr())
	defer x.resolver.stale.Delete(x.voters[0])
	if second := []*node{x.neighbour}; x.rng.IntN(4) > 0 {
		// An empty member refuses to bootstrap once another cluster has contacted it.
		heal := x.partition(second, x.servers)
		x.start(x.neighbour)
		_, err := awaitVoters(x.ctx, second)
		x.require(err)
		heal()
	} else {
		x.start(x.neighbour)
	}
	for _, n := range x.voters[1:] {
		x.wait(2, 4)
		restart()
		restart = x.kill(n)
	}
	restart()
	heal := x.partition(x.some(x.edges()), x.servers) // They can reach only the second cluster.
	x.wait(6, 12)
	heal()
	x.kill(x.neighbour)
	x.wipe(x.neighbour)
}

func wipeVoter(x *nemesis) {
	restart := x.kill(x.voters[0])
	x.wipe(x.voters[0])
	x.wait(0, 5)
	restart()
	x.wait(3, 6)
}

// wipeFounder restarts a member with an empty disk and the flags of a cluster's first member, which
// lists only itself in --join. The operator corrects the flags later.
func wipeFounder(x *nemesis) {
	n := x.voters[0]
	restart := x.kill(n)
	x.wipe(n)
	n.standalone.Store(true)
	x.wait(0, 3)
	restart()
	x.wait(8, 12)
	n.standalone.Store(false)
	x.kill(n)()
}

// scaleUp adds two members, usually during an outage in which a third loses its disk, and then
// removes them again.
func scaleUp(x *nemesis) {
	restart := func() {}
	if x.rng.IntN(4) > 0 {
		restart = x.kill(x.voters[1:]...)
		x.kill(x.voters[0])
		x.wipe(x.voters[0])
		x.start(x.voters[0])
	}
	x.start(x.spares...)
	x.wait(8, 12)
	restart()
	members := slices.Concat(x.servers, x.spares)
	if _, err := awaitVoters(x.ctx, members); err != nil {
		x.require(err)
		return
	}
	for _, n := range x.spares {
		x.kill(n)
		members = without(members, n)
		x.require(eventually(x.ctx, func() error {
			// A removal may take effect even if the command fails, so check the membership.
			x.step("remove %s: %v", n,
				x.administer(x.ctx, x.voters[1], "members", "remove", n.name, "--force"))
			_, err := findVoters(x.ctx, members)
			return err
		}))
		x.wipe(n)
	}
}

// scaleDown stops all instances but one: almost simultaneously, after a voter has crashed, or with
// a slow link to the survivor. Unless a Shutdown fails, the survivor must accept writes.
func scaleDown(x *nemesis) {
	others := shuffled(x.rng, without(x.servers, x.voters...))
	survivor, leaving := others[0], slices.Concat(x.voters, others[1:])
	defer x.start(leaving...)
	var err error
	switch x.rng.IntN(4) {
	case 0:
		x.kill(x.voters[2])
		err = x.shutdownInOrder(slices.Concat(others[1:], x.voters[:2]))
	case 1:
		defer x.slowStateTransfer(survivor)()
		err = x.shutdownInOrder(slices.Concat(others[1:], x.voters))
	default:
		interval := seconds(x.rng, 0, 0.2)
		err = concurrently(leaving, func(n *node) error {
			sleep(x.ctx, interval*time.Duration(slices.Index(leaving, n)))
			return x.shutdown(n)
		})
	}
	if err != nil {
		return
	}
	if err := eventually(x.ctx, func() error { return x.add(x.ctx, survivor) }); err != nil {
		x.require(fmt.Errorf("every Shutdown returned nil, but %s cannot write: %w", survivor, err))
	}
}

func (x *nemesis) shutdownInOrder(nodes []*node) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, x.shutdown(n))
	}
	return err
}

// slowStateTransfer makes copying the tree to n take at least 16 seconds.
func (x *nemesis) slowStateTransfer(n *node) (heal func()) {
	for i := range 80 { // 100 kB each
		x.observer.call(x.ctx, "fill", fmt.Sprint("/ballast/", i))
	}
	x.step("throttle %s", n)
	x.require(n.host.Throttle("4mbit"))
	return func() { x.require(n.host.Throttle("")) }
}

// replaceSeeds stops the instances in Join. All but one return with empty disks while the name of
// the last does not resolve.
func replaceSeeds(x *nemesis) {
	seeds, running := shuffled(x.rng, x.servers[:autoSeeds]), x.servers
	for i, n := range seeds {
		running = without(running, n)
		err := x.shutdown(n)
		if err == nil {
			_, err = awaitVoters(x.ctx, running)
			x.require(err)
		}
		if err != nil { // The instance may still be a voter, so its disk must be kept.
			x.start(seeds[:i+1]...)
			return
		}
	}
	defer x.start(seeds[0])
	defer x.failDNS(dns.RcodeNameError, seeds[0])()
	x.wipe(seeds[1:]...)
	x.wait(0, 6)
	x.start(seeds[1:]...)
	x.wait(8, 12)
}

// changeRelease upgrades or downgrades two members, one at a time.
func changeRelease(x *nemesis) {
	for _, n := range x.voters[:2] {
		x.shutdown(n)
		n.previous.Store(!n.previous.Load())
		x.step("switch %s to %s", n, x.release(n).strata)
		x.start(n)
		x.wait(3, 6)
	}
}

// restoreBackup takes a backup and later restores it into the running cluster or a new one.
func restoreBackup(x *nemesis) {
	file := filepath.Join(x.dir, x.path("backup"))
	operate := func(kind check.Kind, flags ...string) (err error) {
		n := pick(x.rng, x.voters...)
		op := check.Op{Client: n.name, Kind: kind, Status: check.OK, Call: x.now()}
		if n.embedded {
			err = n.current().call(x.ctx, requestTimeout+check.MaxSessionTimeout,
				string(kind), file).err()
		} else {
			err = x.administer(x.ctx, n, append([]string{string(kind), file}, flags...)...)
		}
		if op.Return = x.now(); err != nil {
			op.Status = check.Unknown
		}
		if notRestored(err) {
			op.Status = check.Failed
		}
		x.history.add(op)
		x.step("%s on %s returned %v", kind, n, err)
		return err
	}
	if operate(check.Backup) != nil {
		return
	}
	x.wait(2, 7)
	if slices.Contains(memberTopologies, x.topology) && x.coin() {
		x.rebuildCluster(file)
	} else if notRestored(operate(check.Restore, "--yes")) {
		operate(check.Restore, "--yes") // An election during the wait for leases aborts a restore.
	}
	x.wait(7, 10)
}

// notRestored reports whether err states that a restore has left the tree unchanged.
func notRestored(err error) bool {
	return err != nil && strings.Contains(err.Error(), "nothing was changed")
}

// rebuildCluster restores into a new cluster at the same addresses, which agents must adopt.
func (x *nemesis) rebuildCluster(backup string) {
	// The other members can find the restored one only if it has a --join address.
	n := filter(x.voters, func(n *node) bool {
		return x.dns || slices.Contains(x.join, n.host.Addr()+peerPort)
	})[0]
	op := check.Op{Client: n.name, Kind: check.Restore, Status: check.OK, Call: x.now()}
	restart := x.kill(x.servers...)
	x.wipe(x.servers...)
	// The new cluster cannot know the leases of the previous one, so the operator waits for them.
	sleep(x.ctx, check.MaxSessionTimeout)
	if out, err := n.host.Command(x.ctx, x.release(n).strata, "restore", backup,
		"--data-dir", n.dir, "--name", n.name, "--bind", n.host.Addr()+peerPort,
	).CombinedOutput(); err != nil {
		x.require(fmt.Errorf("restore into %s: %w: %s", n.dir, err, out))
	}
	op.Return = x.now()
	x.history.add(op)
	restart()
	x.require(x.createRoots(x.ctx)) // A member that is catching up omits eventual znodes.
}
