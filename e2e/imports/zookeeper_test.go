//go:build foreign && linux

package imports

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/process"
)

func start(t *testing.T, name, program string, args ...string) *process.Process {
	t.Helper()
	cmd := command(append([]string{program}, args...)...)
	return process.StartForTest(t, cmd, process.Options{Name: name})
}

// command returns a command that is killed if the test's process dies.
func command(argv ...string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// awaitServing waits until a server serves clients, and returns its mode and its last zxid.
func awaitServing(t *testing.T, p *process.Process, addr string) (mode string, zxid int64) {
	t.Helper()
	var status map[string]string
	until(t, p.String()+" serves", func() bool {
		if !p.Running() {
			t.Fatalf("%s has exited: %v", p, p.State())
		}
		status = zktest.Status(addr)
		return status != nil
	})
	zxid, err := strconv.ParseInt(status["Zxid"], 0, 64)
	check(t, err)
	return status["Mode"], zxid
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// zooKeeper runs the ZooKeeper release of a scenario.
type zooKeeper struct {
	scenario
	jars string
}

// server is a ZooKeeper server.
type server struct {
	*process.Process
	files directory
	addr  string // for clients
	line  string // its entry in an ensemble's configuration
}

func (z zooKeeper) launch(t *testing.T, name string, s *server, config string, properties ...string) {
	config += "admin.enableServer=false\nforceSync=no\ndataDir=" + s.files.path("data") + "\n"
	if z.logDir {
		config += "dataLogDir=" + s.files.path("log") + "\n"
	}
	if s.line == "" {
		config += "clientPortAddress=127.0.0.1\nclientPort=" + portOf(s.addr) + "\n"
	}
	file := filepath.Join(t.TempDir(), "zoo.cfg")
	check(t, os.WriteFile(file, []byte(config), 0o600))
	s.Process = start(t, name, "java", slices.Concat(zktest.JVMOptions(), properties, []string{
		"-Dzookeeper.DigestAuthenticationProvider.superDigest=" + zktest.SuperDigest,
		"-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
		"-Dzookeeper.extendedTypesEnabled=true", "-Dzookeeper.preAllocSize=16",
		"-cp", z.jars + "/*", zktest.ServerClass, file,
	})...)
}

// startServers starts the scenario's servers on empty directories.
func (z zooKeeper) startServers(t *testing.T) []*server {
	config := "tickTime=2000\ninitLimit=30\nsyncLimit=15\n" + z.config
	if !z.noSnapshot {
		config += "snapCount=200\n"
	}
	if z.compression != "" {
		config += "snapshot.compression.method=" + z.compression + "\n"
	}
	servers := make([]*server, max(1, len(z.ids)))
	for i := range servers {
		servers[i] = &server{files: newDirectory(t, z.logDir), addr: freeAddr(t)}
	}
	for i, id := range z.ids {
		s := servers[i]
		s.line = fmt.Sprintf("server.%d=%s:%s:participant;%s", id, freeAddr(t), portOf(freeAddr(t)), s.addr)
		config += s.line + "\n"
		check(t, os.WriteFile(s.files.path("data/myid"), []byte(strconv.Itoa(id)), 0o600))
	}
	for i, s := range servers {
		z.launch(t, fmt.Sprint("ZooKeeper server ", i), s, config, "-Dznode.container.checkIntervalMs=200")
	}
	for _, s := range servers {
		awaitServing(t, s.Process, s.addr)
	}
	return servers
}

// awaitLeader returns the leader, or the standalone server, and the other servers.
func awaitLeader(t *testing.T, servers []*server) (leader *server, followers []*server) {
	until(t, "ZooKeeper has a leader", func() bool {
		leader, followers = nil, nil
		for _, s := range servers {
			if mode, _ := awaitServing(t, s.Process, s.addr); mode == "follower" {
				followers = append(followers, s)
			} else {
				leader = s
			}
		}
		return len(followers) == len(servers)-1
	})
	return leader, followers
}

// generate runs the scenario. It returns the files to import, and the state that they contain.
func (z zooKeeper) generate(t *testing.T) (directory, *expected) {
	servers := z.startServers(t)
	leader, followers := awaitLeader(t, servers)
	source := leader
	if z.newEpoch {
		// Between equal logs the election prefers the higher ID, so this server stays a follower.
		source = followers[0]
	}

	w := newWorkload(t, z.scenario, servers)
	w.populate()
	var fuzzy string
	if !z.noSnapshot {
		fuzzy = w.writeUntilFuzzySnapshot(source.files)
	}
	w.finish()
	if z.reconfig {
		request := jute.ReconfigRequest{Joining: jute.NullString{S: followers[0].line, Valid: true}, Version: -1}
		zktest.Connect(t, leader.addr).Super().MustCall(jute.OpReconfig, request.Append(nil))
	}
	w.writeRound()
	w.writeRound()

	want := &w.expected
	if z.newEpoch {
		want.lastZxid = electNewLeader(t, leader, followers)
	} else {
		w.startWrites()
	}
	source.Kill()
	for _, s := range servers {
		s.Kill()
	}

	files := source.files
	files.removeEmptyLogs(t)
	if z.tornRecord {
		files.tearLastRecord(t)
	}
	z.readExpected(t, files.clone(t), want)

	if z.noSnapshot {
		if snapshots := files.snapshots(t); len(snapshots) > 0 {
			t.Fatalf("snapshots = %v, want none", snapshots)
		}
	} else {
		files.purge(t, fuzzy)
	}
	if z.cutSnapshot {
		check(t, os.Truncate(files.path(fuzzy), 8192))
	}
	if z.emptyLastLog {
		files.addEmptyLog(t)
	}
	return files, want
}

// electNewLeader kills the leader when the followers have all of its transactions. It returns the
// zxid that clients see in the next epoch.
func electNewLeader(t *testing.T, leader *server, followers []*server) (zxid int64) {
	_, last := awaitServing(t, leader.Process, leader.addr)
	for _, s := range followers {
		until(t, s.String()+" has logged all transactions", func() bool {
			records := s.files.records(t)
			return records[len(records)-1].zxid >= last
		})
	}
	leader.Kill()
	next, _ := awaitLeader(t, followers)
	if _, zxid = awaitServing(t, next.Process, next.addr); zxid <= last || uint32(zxid) != 0 {
		t.Fatalf("zxid after the election = %#x, want the start of an epoch after %#x", zxid, last)
	}
	return zxid
}

// readExpected starts a standalone server on files, and records what it serves. The server replays
// all transactions from the first, because ZooKeeper's own recovery from a fuzzy snapshot can leave
// wrong Stats and ACLs.
func (z zooKeeper) readExpected(t *testing.T, files directory, want *expected) {
	for i, snapshot := range files.snapshots(t) {
		if initial := i == 0 && uint32(snapshot.zxid) == 0; !initial {
			check(t, os.Remove(files.path(snapshot.name)))
		}
	}
	// Sessions expire only at a tick, and containers at a check. Neither occurs during the test.
	s := &server{files: files, addr: freeAddr(t)}
	z.launch(t, "ZooKeeper after a restart", s,
		"tickTime=2000000000\nminSessionTimeout=4000\nmaxSessionTimeout=40000\n",
		"-Dznode.container.checkIntervalMs=3600000")
	defer s.Kill()
	_, zxid := awaitServing(t, s.Process, s.addr)
	want.lastZxid = max(want.lastZxid, zxid)

	c := zktest.Connect(t, s.addr).Super()
	want.znodes = readTree(c)
	want.reads = tryReads(t, s.addr)
	want.nextNumbers = takeNextNumbers(c, want.znodes)
	t.Logf("ZooKeeper serves %d znodes at zxid %#x", len(want.znodes), zxid)
}
