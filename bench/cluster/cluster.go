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
)

// startLimit is the time that members may take to become ready.
const startLimit = 3 * time.Minute

// Kind describes how to run one of the measured systems.
type Kind struct {
	Name string
	// command returns the command for member i of c, whose data is in dir. It may write
	// configuration files to dir.
	command func(c *Cluster, i int, dir string) (*exec.Cmd, error)
	// state reports whether member i serves clients, and whether it is the leader.
	state func(ctx context.Context, c *Cluster, i int) (serves, leads bool)
	// certs enables TLS if it is not empty.
	certs Certificates
}

// Cluster is a set of server processes of one Kind on loopback. It is not safe for concurrent use.
type Cluster struct {
	kind    Kind
	dir     string // holds one directory per member; Stop removes it
	port    int
	members []*member
}

// member is one server process.
type member struct {
	cmd  *exec.Cmd
	gone chan struct{} // closed when the process has exited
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
	c := &Cluster{kind: k, dir: dir, port: port, members: make([]*member, n)}
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	for p := port; p < port+n*portsPerMember; p++ {
		l, err := net.Listen("tcp", c.host(p))
		if err != nil {
			return nil, fmt.Errorf("port %d is in use; choose another range with -port: %w", p, err)
		}
		l.Close()
	}
	for i := range n {
		if err := c.run(i); err != nil {
			return nil, errors.Join(err, c.Stop())
		}
	}
	if err := c.Wait(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

func (c *Cluster) host(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// addr returns the address of member i for a use such as portClients.
func (c *Cluster) addr(i, use int) string { return c.host(c.portOf(i, use)) }

func (c *Cluster) portOf(i, use int) int { return c.port + i*portsPerMember + use }

func memberName(i int) string { return "m" + strconv.Itoa(i+1) }

// folder returns the directory of member i.
func (c *Cluster) folder(i int) string { return filepath.Join(c.dir, strconv.Itoa(i+1)) }

// run starts the process of member i, keeping any existing data.
func (c *Cluster) run(i int) error {
	dir := c.folder(i)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd, err := c.kind.command(c, i, dir)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	// A separate process group keeps Ctrl-C from reaching the servers, which Stop kills.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", c.kind.Name, err)
	}
	m := &member{cmd: cmd, gone: make(chan struct{})}
	c.members[i] = m
	go func() {
		defer close(m.gone)
		_ = cmd.Wait() // the member's log explains the exit
	}()
	return nil
}

// Wait waits until all members serve clients and exactly one is the leader.
func (c *Cluster) Wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for {
		serving, leading := 0, 0
		for i, m := range c.members {
			select {
			case <-m.gone:
				return fmt.Errorf("member %d of %s exited: %s", i+1, c.kind.Name, c.lastLogLine(i))
			default:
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
			return fmt.Errorf("%s: only %d of %d members are ready: %w: %s", c.kind.Name, serving, len(c.members), context.Cause(ctx), c.lastLogLine(0))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// lastLogLine returns the last line in the log of member i.
func (c *Cluster) lastLogLine(i int) string {
	b, err := os.ReadFile(filepath.Join(c.folder(i), "log"))
	if err != nil {
		return err.Error()
	}
	s := strings.TrimSpace(string(b))
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// SaveLogs copies each member's log to dir, replacing the logs of an earlier cluster.
func (c *Cluster) SaveLogs(dir string) error {
	errs := []error{os.MkdirAll(dir, 0o755)}
	for i := range c.members {
		log, err := os.ReadFile(filepath.Join(c.folder(i), "log"))
		errs = append(errs, err, os.WriteFile(filepath.Join(dir, memberName(i)+".log"), log, 0o644))
	}
	return errors.Join(errs...)
}

// LastWords returns the last log line of each member whose log is not empty.
func (c *Cluster) LastWords() string {
	var all []string
	for i := range c.members {
		if words := c.lastLogLine(i); words != "" {
			all = append(all, fmt.Sprintf("member %d: %s", i+1, words))
		}
	}
	return strings.Join(all, "\n")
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
		all = append(all, m.cmd.Process.Pid)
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
func (c *Cluster) Kill(i int) {
	m := c.members[i]
	_ = m.cmd.Process.Kill() // fails only if the process has exited
	<-m.gone
}

// Pause sends SIGSTOP to member i, which keeps its connections open but stops responding.
func (c *Cluster) Pause(i int) error { return c.members[i].cmd.Process.Signal(syscall.SIGSTOP) }

// Restart starts member i again with its existing data. Use Wait to wait until it is ready.
func (c *Cluster) Restart(i int) error { return c.run(i) }

// Stop kills all members and removes their data.
func (c *Cluster) Stop() error {
	for i, m := range c.members {
		if m != nil {
			c.Kill(i)
		}
	}
	return os.RemoveAll(c.dir)
}
