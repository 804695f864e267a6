package availability

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/degrade"
	"github.com/strata-coord/strata/internal/testkit/netns"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const (
	memberCount = 3
	clientHost  = memberCount // the index and the role of the host that runs all clients
	firstPort   = 27000
)

// role identifies a host by its position after the member that led before the fault.
type role int

var (
	leader       = []role{0}
	follower     = []role{1}
	lastFollower = []role{2}
	followers    = []role{1, 2}
	majority     = []role{0, 1}
	members      = []role{0, 1, 2}
	allHosts     = []role{0, 1, 2, clientHost}
)

// testbed is a cluster with its own network and disks. Methods that inject faults collect their
// errors in err.
type testbed struct {
	network *degrade.Network
	disks   []*degrade.Disk
	cluster *cluster.Cluster

	leader int
	killed [memberCount]bool
	paused []int
	err    error
}

// host implements cluster.Host.
type host struct {
	*netns.Host
	disk *degrade.Disk
}

func (h host) Start(cmd *exec.Cmd, opts process.Options) (*process.Process, error) {
	return h.disk.Start(h.Command(context.Background(), cmd.Args...), opts)
}

// start starts the members, with their data below parent. Call close even if it fails.
func (b *testbed) start(ctx context.Context, kind cluster.Kind, parent string) (err error) {
	if b.network, err = degrade.NewNetwork(len(allHosts)); err != nil {
		return err
	}
	var hosts []cluster.Host
	for i := range memberCount {
		disk, err := degrade.NewDisk(uint64(i))
		if err != nil {
			return err
		}
		b.disks = append(b.disks, disk)
		hosts = append(hosts, host{b.network.Hosts[i], disk})
	}
	dir, err := os.MkdirTemp(parent, "strata-availability-")
	if err != nil {
		return err
	}
	b.cluster, err = cluster.Start(ctx, kind.OnHosts(hosts), memberCount, firstPort, dir)
	if err != nil {
		return err
	}
	b.leader, err = b.cluster.Leader(ctx)
	return err
}

func (b *testbed) close() (err error) {
	if b.cluster != nil {
		err = b.cluster.Stop()
	}
	for _, disk := range b.disks {
		err = errors.Join(err, disk.Close())
	}
	if b.network != nil {
		err = errors.Join(err, b.network.Close())
	}
	return err
}

func (b *testbed) index(r role) int {
	if r == clientHost {
		return clientHost
	}
	return (b.leader + int(r)) % memberCount
}

func (b *testbed) oneWay(sources, destinations []role, link degrade.Link) {
	for _, from := range sources {
		for _, to := range destinations {
			b.network.Set(b.index(from), b.index(to), link)
		}
	}
}

func (b *testbed) between(left, right []role, link degrade.Link) {
	b.oneWay(left, right, link)
	b.oneWay(right, left, link)
}

func (b *testbed) slowDisks(roles []role, delay time.Duration, share float64) {
	for _, r := range roles {
		b.disks[b.index(r)].Set(delay, share)
	}
}

func (b *testbed) kill(roles []role) {
	for _, r := range roles {
		b.cluster.Kill(b.index(r))
		b.killed[b.index(r)] = true
	}
}

func (b *testbed) pause(roles []role) {
	for _, r := range roles {
		b.err = errors.Join(b.err, b.cluster.Pause(b.index(r)))
		b.paused = append(b.paused, b.index(r))
	}
}

// restart reverts kill. It skips the members that are running.
func (b *testbed) restart(roles []role) {
	for _, r := range roles {
		if i := b.index(r); b.killed[i] {
			b.err = errors.Join(b.err, b.cluster.Restart(i))
			b.killed[i] = false
		}
	}
}

// heal reverts all faults.
func (b *testbed) heal() {
	b.network.Heal()
	b.slowDisks(members, 0, 0)
	for _, i := range b.paused {
		b.err = errors.Join(b.err, b.cluster.Resume(i))
	}
	b.paused = nil
	b.restart(members)
}

// checkMachine fails if no trial could start, so that such a run does not replace stored results.
func checkMachine(dataDir string) error {
	if _, err := os.Stat(dataDir); err != nil {
		return fmt.Errorf("check -data: %w", err)
	}
	network, err := degrade.NewNetwork(1)
	if err != nil {
		return err
	}
	disk, err := degrade.NewDisk(0)
	if err == nil {
		err = disk.Close()
	}
	return errors.Join(err, network.Close())
}
