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

	"github.com/strata-coord/strata/e2e/internal/launch"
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
	launch.Server // its process is nil while the node is stopped
	host          *netns.Host
	dir           string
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
		n := &node{host: host, dir: filepath.Join(d.dir, name)}
		n.Name, n.LogFile = name, n.dir+".log"
		n.Command = func(argv ...string) *exec.Cmd { return host.Command(context.Background(), argv...) }
		d.nodes = append(d.nodes, n)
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
			upstream = append(upstream, d.nodes[other].host.Addr()+peerPort)
		}
		role := "--agent"
		n.Program = binary
		n.Args = []string{"agent", "--members", strings.Join(upstream, ","), "--dir", n.dir}
		if i < s.Members {
			role = "--member"
			member := launch.Member{Name: n.Name, Dir: n.dir, Bind: upstream[i], Founders: upstream}
			n.Args = member.Args("--key-file", filepath.Join(ca, n.Name, "strata.key"))
		} else if i < s.Members+s.Relays {
			n.Args = append(n.Args, "--listen", n.host.Addr()+peerPort)
		}
		n.Args = append(n.Args, "--zk-listen", clientAddr, "--admin-listen", "",
			"--member-tls-cert", filepath.Join(ca, n.Name, "cert.pem"))
		issue = append(issue, role, n.Name+"="+n.host.Addr())
	}
	mustRun(d.t, issue...)
}

func (d *processes) configureZooKeeper() {
	config := "tickTime=1000\ninitLimit=10\nsyncLimit=4\nmaxSessionTimeout=40000\nforceSync=no\n" +
		"clientPortAddress=127.0.0.1\nclientPort=2181\nmaxClientCnxns=0\nadmin.enableServer=false\n"
	for i, n := range d.nodes {
		if len(d.nodes) > 1 {
			config += fmt.Sprintf("server.%d=%s:2888:3888\n", i+1, n.host.Addr())
		}
	}
	for i, n := range d.nodes {
		file := filepath.Join(n.dir, "zoo.cfg")
		d.require(os.Mkdir(n.dir, 0o700))
		d.require(os.WriteFile(file, []byte(config+"dataDir="+n.dir+"\n"), 0o600))
		d.require(os.WriteFile(filepath.Join(n.dir, "myid"), fmt.Append(nil, i+1), 0o600))
		n.Program, n.Args = "java", []string{
			"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-Djdk.net.hosts.file=/etc/hosts", "-Dzookeeper.jmx.log4j.disable=true",
			"-Dzookeeper.preAllocSize=1024", "-Dorg.slf4j.simpleLogger.showDateTime=true",
			"-cp", zookeeperJars,
			"org.apache.zookeeper.server.quorum.QuorumPeerMain", file,
		}
	}
}

func (d *processes) Dial(ctx context.Context, i int) (net.Conn, error) {
	return d.nodes[i].host.Dial(ctx, clientAddr)
}

func (d *processes) Block(pairs [][2]int) (heal func()) {
	var blocked []netns.Link
	for _, pair := range pairs {
		from, to := d.nodes[pair[0]], d.nodes[pair[1]]
		blocked = append(blocked, netns.Link{From: from.host, To: to.host})
	}
	d.require(d.network.Block(blocked))
	return func() { d.require(d.network.Unblock(blocked)) }
}

func (d *processes) Pause(i int) (resume func()) {
	proc := d.nodes[i].Process
	d.require(proc.Signal(syscall.SIGSTOP))
	return func() { d.require(proc.Signal(syscall.SIGCONT)) }
}

func (d *processes) Start(i int) { d.require(d.nodes[i].Start()) }

func (d *processes) Stop(i int, graceful bool) {
	n := d.nodes[i]
	if n.Process == nil {
		return
	}
	if graceful {
		n.Stop(syscall.SIGTERM, time.Minute) // Kill handles a timeout.
	}
	n.Kill()
	if state := n.State(); !graceful && state.Exited() {
		d.t.Errorf("%s stopped by itself: %v", n.Name, state)
	}
	n.Process = nil
}
