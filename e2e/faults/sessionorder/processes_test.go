//go:build foreign

package sessionorder_test

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/netns"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const (
	peerPort      = ":7400"
	clientAddr    = "127.0.0.1:2181" // in each node's own namespace
	zookeeperJars = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar"
)

var (
	search    = sessionorder.NewSearch(flag.CommandLine, 5, 5)
	zookeeper = flag.Int("order.zookeeper", 0,
		"test a ZooKeeper ensemble with this many servers, instead of Strata")
)

// TestRealServersPreserveSessionOrder runs the scenarios against real servers, each in its own
// network namespace. It tests the binary in STRATA_BIN, or else builds this checkout.
func TestRealServersPreserveSessionOrder(t *testing.T) {
	var binary string
	if *zookeeper == 0 {
		var err error
		if binary, err = process.Binary(t.TempDir()); err != nil {
			t.Fatal(err)
		}
	}
	search.Each(t, func(t *testing.T, s sessionorder.Scenario) {
		if *zookeeper > 0 {
			s = s.ForZooKeeper(*zookeeper)
		}
		d := newProcesses(t, s)
		if *zookeeper > 0 {
			d.configureZooKeeper()
		} else {
			d.configureStrata(s, binary)
		}
		for i := range d.nodes {
			d.Start(i)
		}
		sessionorder.Run(t, s, d)
	})
}

func mustRun(t *testing.T, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", argv, err, out)
	}
}

// processes is a Deployment of real servers.
type processes struct {
	t       *testing.T
	dir     string
	network *netns.Network
	nodes   []*node
}

type node struct {
	*netns.Host
	name, dir string
	argv      []string
	proc      *process.Process // nil while the node is stopped
}

func newProcesses(t *testing.T, s sessionorder.Scenario) *processes {
	d := &processes{t: t}
	var err error
	d.dir, err = os.MkdirTemp("", fmt.Sprintf("sessionorder-%d-", s.Seed))
	d.require(err)
	d.network, err = netns.New()
	d.require(err)
	t.Cleanup(d.close)
	for i := range s.Nodes() {
		host, err := d.network.AddHost()
		d.require(err)
		name := fmt.Sprint("node", i)
		d.nodes = append(d.nodes, &node{Host: host, name: name, dir: filepath.Join(d.dir, name)})
	}
	return d
}

func (d *processes) require(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// close stops the nodes. It deletes their data, and also their logs unless the test has failed.
func (d *processes) close() {
	for i, n := range d.nodes {
		d.Stop(i, false)
		os.RemoveAll(n.dir)
	}
	if d.t.Failed() {
		d.t.Logf("the servers' logs are in %s", d.dir)
	} else {
		os.RemoveAll(d.dir)
	}
	d.require(d.network.Close())
}

// configureStrata uses TLS between the nodes, which a relay requires.
func (d *processes) configureStrata(s sessionorder.Scenario, binary string) {
	ca := filepath.Join(d.dir, "ca")
	issue := []string{binary, "ca", "--dir", ca}
	for i, n := range d.nodes {
		var upstream []string
		for _, other := range s.Upstream(i) {
			upstream = append(upstream, d.nodes[other].Addr()+peerPort)
		}
		role, addrs := "--agent", strings.Join(upstream, ",")
		n.argv = []string{binary, "agent", "--members", addrs, "--dir", n.dir}
		if i < s.Members {
			role, n.argv = "--member", []string{
				binary, "serve", "--name", n.name, "--data-dir", n.dir, "--join", addrs,
				"--bind", n.Addr() + peerPort, "--bootstrap-expect", fmt.Sprint(s.Members),
				"--key-file", filepath.Join(ca, n.name, "strata.key"),
			}
		} else if i < s.Members+s.Relays {
			n.argv = append(n.argv, "--listen", n.Addr()+peerPort)
		}
		n.argv = append(n.argv, "--zk-listen", clientAddr, "--admin-listen", "",
			"--member-tls-cert", filepath.Join(ca, n.name, "cert.pem"))
		issue = append(issue, role, n.name+"="+n.Addr())
	}
	mustRun(d.t, issue...)
}

func (d *processes) configureZooKeeper() {
	config := "tickTime=1000\ninitLimit=10\nsyncLimit=4\nmaxSessionTimeout=40000\nforceSync=no\n" +
		"clientPortAddress=127.0.0.1\nclientPort=2181\nmaxClientCnxns=0\nadmin.enableServer=false\n"
	for i, n := range d.nodes {
		if len(d.nodes) > 1 {
			config += fmt.Sprintf("server.%d=%s:2888:3888\n", i+1, n.Addr())
		}
	}
	for i, n := range d.nodes {
		file := filepath.Join(n.dir, "zoo.cfg")
		d.require(os.Mkdir(n.dir, 0o700))
		d.require(os.WriteFile(file, []byte(config+"dataDir="+n.dir+"\n"), 0o600))
		d.require(os.WriteFile(filepath.Join(n.dir, "myid"), fmt.Append(nil, i+1), 0o600))
		n.argv = []string{
			"java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-Djdk.net.hosts.file=/etc/hosts", "-Dzookeeper.jmx.log4j.disable=true",
			"-Dzookeeper.preAllocSize=1024", "-Dorg.slf4j.simpleLogger.showDateTime=true",
			"-cp", zookeeperJars,
			"org.apache.zookeeper.server.quorum.QuorumPeerMain", file,
		}
	}
}

func (d *processes) Dial(ctx context.Context, i int) (net.Conn, error) {
	return d.nodes[i].Dial(ctx, clientAddr)
}

func (d *processes) Block(pairs [][2]int) (heal func()) {
	var blocked []netns.Link
	for _, pair := range pairs {
		from, to := d.nodes[pair[0]], d.nodes[pair[1]]
		blocked = append(blocked, netns.Link{From: from.Host, To: to.Host})
	}
	d.require(d.network.Block(blocked))
	return func() { d.require(d.network.Unblock(blocked)) }
}

func (d *processes) Pause(i int) (resume func()) {
	proc := d.nodes[i].proc
	d.require(proc.Signal(syscall.SIGSTOP))
	return func() { d.require(proc.Signal(syscall.SIGCONT)) }
}

func (d *processes) Start(i int) {
	n := d.nodes[i]
	proc, err := process.Start(n.Command(context.Background(), n.argv...),
		process.Options{Name: n.name, LogFile: n.dir + ".log"})
	d.require(err)
	n.proc = proc
}

func (d *processes) Stop(i int, graceful bool) {
	n := d.nodes[i]
	if n.proc == nil {
		return
	}
	if graceful {
		n.proc.Stop(syscall.SIGTERM, time.Minute) // Kill handles a timeout.
	}
	n.proc.Kill()
	if state := n.proc.State(); !graceful && state.Exited() {
		d.t.Errorf("%s stopped by itself: %v", n.name, state)
	}
	n.proc = nil
}
