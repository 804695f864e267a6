package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/bench/degrade"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// startLimit is the time that members may take to become ready.
const startLimit = 3 * time.Minute

// stopLimit is the time that a member may take to exit after SIGTERM.
const stopLimit = time.Minute

// Kind describes how to run one of the measured systems.
type Kind struct {
	Name string
	// command returns the command for member i of c, whose data is in dir. It may write
	// configuration files to dir.
	command func(c *Cluster, i int, dir string) (*exec.Cmd, error)
	// state reports whether member i serves clients, and whether it is the leader.
	state func(ctx context.Context, c *Cluster, i int) (serves, leads bool)
	// term returns the election term of member i.
	term func(ctx context.Context, c *Cluster, i int) (int, error)
	// liveHeap implements Cluster.LiveHeap. It may be nil.
	liveHeap func(ctx context.Context, c *Cluster, i int) (int64, error)
	// admin enables the admin listener of Strata members on loopback.
	admin bool
	// dns enables the DNS listener of Strata members.
	dns bool
	// maxAgents replaces the default agent limit of Strata members, unless it is 0.
	maxAgents int
	// jvmFlags are additional flags for ZooKeeper's JVM.
	jvmFlags []string
	// hosts has the host of each member. If it is nil, all members use loopback.
	hosts []Host
	// tick replaces the default tick of Strata and ZooKeeper, unless it is 0.
	tick time.Duration
	// certs enables TLS if it is not empty.
	certs Certificates
	// roundTrip is the latency that proxies add between members.
	roundTrip time.Duration
	// slowDisk enables Cluster.SetFsyncDelay.
	slowDisk bool
	// cgroups is the number of members that get a cgroup with the settings in cpu.
	cgroups int
	cpu     CPU
}

// Cluster is a set of server processes of one Kind. It is not safe for concurrent use.
type Cluster struct {
	kind     Kind
	dir      string // holds one directory per member; Stop removes it
	port     int
	members  []*process.Process
	proxies  []*delayProxy
	upstream []string      // if set, replaces the members to which Strata agents connect
	disk     *degrade.Disk // nil unless the Kind has a slow disk
	cgroups  []*Cgroup     // indexed by member; see Kind.WithCPU
}

// portsPerMember is the number of consecutive ports that are reserved for each member.
const portsPerMember = 4

// Start starts n members and waits until they are ready. They store their data below dir, and use
// consecutive ports starting at port.
func Start(ctx context.Context, k Kind, n, port int, dir string) (*Cluster, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	c := &Cluster{kind: k, dir: dir, port: port, members: make([]*process.Process, n)}
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	for p := port; k.hosts == nil && p < port+n*portsPerMember; p++ {
		l, err := net.Listen("tcp", c.host(p))
		if err != nil {
			return nil, fmt.Errorf("port %d is in use; choose another range with -port: %w", p, err)
		}
		l.Close()
	}
	if k.slowDisk {
		if c.disk, err = degrade.NewDisk(0); err != nil {
			return nil, err
		}
	}
	for range k.cgroups {
		g, err := NewCgroup(k.cpu)
		if err != nil {
			return nil, errors.Join(err, c.Stop())
		}
		c.cgroups = append(c.cgroups, g)
	}
	if err := c.startProxies(); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	if err := c.startMembers(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

func (c *Cluster) startMembers(ctx context.Context) error {
	for i := range c.members {
		if err := c.run(i); err != nil {
			return err
		}
	}
	return c.Wait(ctx)
}

func (c *Cluster) host(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// addr returns the address of member i for a use such as portClients.
func (c *Cluster) addr(i, use int) string {
	if c.kind.hosts != nil {
		return net.JoinHostPort(c.kind.hosts[i].Addr(), strconv.Itoa(c.portOf(i, use)))
	}
	return c.host(c.portOf(i, use))
}

// peerAddr returns the address at which other members reach a port of member i.
func (c *Cluster) peerAddr(i, use int) string {
	if c.kind.roundTrip == 0 {
		return c.addr(i, use)
	}
	return net.JoinHostPort(proxyHost, strconv.Itoa(c.portOf(i, use)))
}

func (c *Cluster) startProxies() error {
	if c.kind.roundTrip == 0 {
		return nil
	}
	for i := range c.members {
		for _, use := range []int{portPeers, portElection} {
			p, err := startDelayProxy(c.peerAddr(i, use), c.addr(i, use), c.kind.roundTrip/2)
			if err != nil {
				return fmt.Errorf("start the delay proxy of member %d: %w", i+1, err)
			}
			c.proxies = append(c.proxies, p)
		}
	}
	return nil
}

func (c *Cluster) portOf(i, use int) int { return c.port + i*portsPerMember + use }

func memberName(i int) string { return "m" + strconv.Itoa(i+1) }

// memberDir returns the directory of member i.
func (c *Cluster) memberDir(i int) string { return filepath.Join(c.dir, strconv.Itoa(i+1)) }

// run starts the process of member i, keeping any existing data.
func (c *Cluster) run(i int) error {
	dir := c.memberDir(i)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd, err := c.kind.command(c, i, dir)
	if err != nil {
		return err
	}
	if i < len(c.cgroups) {
		c.cgroups[i].Wrap(cmd)
	}
	// A separate process group keeps Ctrl-C from reaching the servers, which Stop kills.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	start := process.Start
	switch {
	case c.kind.hosts != nil:
		start = c.kind.hosts[i].Start
	case c.disk != nil:
		start = c.disk.Start
	}
	p, err := start(cmd, process.Options{Name: c.kind.Name, LogFile: filepath.Join(dir, "log")})
	if err == nil {
		c.members[i] = p
	}
	return err
}

// Wait waits until all members serve clients and exactly one is the leader.
func (c *Cluster) Wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for {
		serving, leading := 0, 0
		for i, m := range c.members {
			if !m.Running() {
				return fmt.Errorf("member %d of %s exited: %s", i+1, c.kind.Name, c.lastLogLine(i))
			}
			serves, leads := c.kind.state(ctx, c, i)
			if serves {
				serving++
			}
			if leads {
				leading++
			}
		}
		if serving == len(c.members) && leading == 1 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: only %d of %d members are ready: %w: %s", c.kind.Name, serving,
				len(c.members), context.Cause(ctx), c.lastLogLine(0))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// lastLogLine returns the last line in the log of member i.
func (c *Cluster) lastLogLine(i int) string {
	return strings.TrimSpace(process.Tail(c.members[i].Log(), 1))
}

// SaveLogs copies each member's log to dir, replacing the logs of an earlier cluster.
func (c *Cluster) SaveLogs(dir string) error {
	errs := []error{os.MkdirAll(dir, 0o755)}
	for i, m := range c.members {
		errs = append(errs, os.WriteFile(filepath.Join(dir, memberName(i)+".log"), []byte(m.Log()), 0o644))
	}
	return errors.Join(errs...)
}

// LastLogLines returns the last log line of each member whose log is not empty.
func (c *Cluster) LastLogLines() string {
	var all []string
	for i := range c.members {
		if line := c.lastLogLine(i); line != "" {
			all = append(all, fmt.Sprintf("member %d: %s", i+1, line))
		}
	}
	return strings.Join(all, "\n")
}

// CountInLogs returns the number of occurrences of text in all members' logs, across restarts.
func (c *Cluster) CountInLogs(text string) (n int) {
	for _, m := range c.members {
		n += strings.Count(m.Log(), text)
	}
	return n
}

// Kind returns the name of the system.
func (c *Cluster) Kind() string { return c.kind.Name }

// Servers returns the client addresses, which use TLS if the Kind does.
func (c *Cluster) Servers() []string {
	use := portClients
	if c.kind.certs != "" {
		use = portTLSClients
	}
	var all []string
	for i := range c.members {
		all = append(all, c.addr(i, use))
	}
	return all
}

// Members returns the peer addresses. Strata agents also connect to these addresses.
func (c *Cluster) Members() []string {
	var all []string
	for i := range c.members {
		all = append(all, c.addr(i, portPeers))
	}
	return all
}

// Survivors returns the client addresses of all members except the given one.
func (c *Cluster) Survivors(without int) []string {
	all := c.Servers()
	return append(all[:without:without], all[without+1:]...)
}

// PIDs returns the process IDs of the members.
func (c *Cluster) PIDs() []int {
	var all []int
	for _, m := range c.members {
		all = append(all, m.Pid())
	}
	return all
}

// Leader returns the index of the current leader.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	for i := range c.members {
		if _, leads := c.kind.state(ctx, c, i); leads {
			return i, nil
		}
	}
	return 0, fmt.Errorf("the %s cluster has no leader", c.kind.Name)
}

// Kill sends SIGKILL to member i and waits for it to exit.
func (c *Cluster) Kill(i int) { c.members[i].Kill() }

// Terminate sends SIGTERM to member i and waits for it to exit.
func (c *Cluster) Terminate(i int) error {
	_, err := c.members[i].Stop(syscall.SIGTERM, stopLimit)
	return err
}

// Running reports whether the process of member i is running.
func (c *Cluster) Running(i int) bool { return c.members[i].Running() }

// Pause sends SIGSTOP to member i, which keeps its connections open but stops responding.
func (c *Cluster) Pause(i int) error { return c.members[i].Signal(syscall.SIGSTOP) }

// Resume reverts Pause.
func (c *Cluster) Resume(i int) error { return c.members[i].Signal(syscall.SIGCONT) }

// Restart starts member i again with its existing data. Use Wait to wait until it is ready.
func (c *Cluster) Restart(i int) error { return c.run(i) }

// SetProgram makes later restarts run the program of k, with the cluster's existing settings.
func (c *Cluster) SetProgram(k Kind) { c.kind.command = k.command }

// Reset replaces the cluster with an empty one, and waits until it is ready.
func (c *Cluster) Reset(ctx context.Context) error {
	for i := range c.members {
		c.Kill(i)
	}
	if err := os.RemoveAll(c.dir); err != nil {
		return err
	}
	return c.startMembers(ctx)
}

// SaveData copies the data of member i, which must not be running.
func (c *Cluster) SaveData(i int) error { return c.copyDir(i, "data", "saved") }

// RestoreData replaces the data of member i, which must not be running, with the copy of SaveData.
func (c *Cluster) RestoreData(i int) error { return c.copyDir(i, "saved", "data") }

// copyDir replaces one subdirectory of member i with a copy of another.
func (c *Cluster) copyDir(i int, from, to string) error {
	from, to = filepath.Join(c.memberDir(i), from), filepath.Join(c.memberDir(i), to)
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return os.CopyFS(to, os.DirFS(from))
}

// Stop kills all members and removes their data and cgroups.
func (c *Cluster) Stop() error {
	for i, m := range c.members {
		if m != nil {
			c.Kill(i)
		}
	}
	for _, p := range c.proxies {
		p.close()
	}
	var err error
	if c.disk != nil {
		err = c.disk.Close()
		c.disk = nil
	}
	for _, g := range c.cgroups {
		err = errors.Join(err, g.Remove())
	}
	c.cgroups = nil
	return errors.Join(err, os.RemoveAll(c.dir))
}
