//go:build foreign && linux

package releases

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// This file records and checks migrations from ZooKeeper, before and after their finalization.

const (
	// These are the dataDirs of standalone ZooKeeper servers after their cutovers.
	migratedDir  = "migrated"
	finalizedDir = "finalized"

	migratedPath  = "/from-zookeeper"
	protectedPath = "/protected" // has protectedACL

	// serverCert is needed for the connections of commands.
	serverCert = "ca/server.0/cert.pem"
	// zooKeeperJar is installed by Debian's package zookeeper. Only the recording needs it.
	zooKeeperJar = "/usr/share/java/zookeeper.jar"
)

var (
	protectedACL = []jute.ACL{joe, zktest.ACL(5, "world", "anyone")} // read and create
	openACL      = []jute.ACL{zktest.ACL(31, "world", "anyone")}
)

// migration runs the "strata migrate" commands on a dataDir, with new addresses.
type migration struct {
	*workspace
	dataDir  string
	config   string // the server's zoo.cfg
	zk, bind string
	flags    string // shared by all commands
}

func (w *workspace) newMigration(dataDir string) *migration {
	if w.read(serverCert) == "" {
		w.run("ca --dir ca --member=server.0=127.0.0.1 --years 90")
	}
	// Commands get no credentials from their environment.
	plain := &workspace{fixture: &fixture{treeOnly: true}, t: w.t, dir: w.dir}
	m := &migration{workspace: plain, dataDir: dataDir, zk: freeAddr(w.t), bind: freeAddr(w.t)}
	host, port, err := net.SplitHostPort(m.zk)
	check(w.t, err)
	m.config = m.write(dataDir+".cfg", fmt.Sprintf(
		"tickTime=200\ndataDir=%s\nclientPortAddress=%s\nclientPort=%s\nadmin.enableServer=false\n",
		m.path(dataDir), host, port))
	m.flags = fmt.Sprintf("--config %s --key-file ca/one/strata.key --peers 0=%s", m.config, freeAddr(w.t))
	return m
}

// startServing starts "strata migrate run" or "strata serve".
func (m *migration) startServing(args ...string) *launch.Server {
	admin := freeAddr(m.t)
	s := m.start(m.dataDir, append(args,
		"--bind", m.bind, "--admin-listen", admin, "--member-tls-cert", serverCert))
	s.Admin = admin // the ready line of "strata migrate run" omits it
	return m.awaitReady(s)
}

// startRun starts "strata migrate run". Its start command fails, because no test rolls back.
func (m *migration) startRun(stopCommand string) *launch.Server {
	return m.startServing(append(strings.Fields("migrate run "+m.flags),
		"--stop-command", stopCommand, "--start-command", "false")...)
}

func (m *migration) awaitClientPort() {
	m.until(m.zk+" serves clients", func() bool { return zktest.Status(m.zk) != nil })
}

func (m *migration) connect() *zktest.Client {
	return zktest.Connect(m.t, m.zk).Auth("digest", "joe:secret")
}

// createByCommand creates a child of protectedPath with "strata set", and returns its path. It does
// not log in, because the znode would then belong to that user.
func (m *migration) createByCommand(name string) string {
	path := protectedPath + "/" + name
	m.run("set %s value --members %s --member-tls-cert ca/web/cert.pem", path, m.bind)
	return path
}

func (m *migration) readZnodes() tree {
	return readWithACLs(m.t, m.connect(), migratedPath, protectedPath)
}

// cutOver starts ZooKeeper, and migrates it. Both systems write znodes.
func (m *migration) cutOver() *launch.Server {
	cmd := exec.Command("java", slices.Concat(zktest.JVMOptions(), []string{
		"-Dzookeeper.preAllocSize=64", "-cp", zooKeeperJar, zktest.ServerClass, m.path(m.config),
	})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	process.StartForTest(m.t, cmd, process.Options{Name: "zookeeper"})
	m.awaitClientPort()
	m.connect().Must(persistent(migratedPath, "written by ZooKeeper"),
		persistent(protectedPath, "", protectedACL...), persistent(protectedPath+"/by-zookeeper", ""))

	run := m.startRun(fmt.Sprint("kill ", cmd.Process.Pid))
	m.run("migrate cutover %s", m.flags)
	m.connect().Must(persistent(migratedPath+"/after", "written by Strata"),
		persistent(protectedPath+"/by-client", ""))
	m.createByCommand("by-command") // 0.11.0 gave it the open ACL, which a replay must keep
	return run
}

func (r *recorder) recordMigrations() {
	m := r.newMigration(migratedDir)
	run := m.cutOver()
	r.want.MigratedAddress = m.bind
	r.want.MigratedZnodes = m.readZnodes()
	m.stop(run)

	m = r.newMigration(finalizedDir)
	run = m.cutOver()
	m.run("migrate finalize %s --yes", m.flags)
	m.connect().Must(zktest.CreateTTL(migratedPath+"/ttl", decades))
	m.createByCommand("after-finalization")
	r.want.FinalizedAddress = m.bind
	r.want.FinalizedZnodes = m.readZnodes()
	m.stop(run)
}

// checkValues checks the znodes that the migrations of all releases have.
func (m *migration) checkValues(when string) {
	c := m.connect()
	for path, want := range map[string]string{
		migratedPath: "written by ZooKeeper", migratedPath + "/after": "written by Strata",
	} {
		if got := string(c.Must(zktest.Get(path))[0].Buffer()); got != want {
			m.t.Errorf("%s: %s = %q, want %q", when, path, got, want)
		}
	}
}

// checkZnodes checks the data, the Stats and the ACLs of the recorded znodes.
func (m *migration) checkZnodes(when string, want tree) {
	if err := asError(diffTree(m.readZnodes(), want)); err != nil {
		m.t.Errorf("%s: %v", when, err)
	}
}

// checkServedLevel checks the feature level that the server reports.
func (m *migration) checkServedLevel(s *launch.Server, want int) {
	token := m.write("admin.token", m.run("token %s/strata", m.dataDir))
	// The command also prints the level if it fails because a higher one needs --yes.
	r := m.try(fmt.Sprintf("upgrade --admin %s --admin-token-file %s -o json", s.Admin, token))
	if r.stdout == "" || m.parseLevel(r.stdout) != want {
		m.t.Errorf("strata upgrade = %q, %v, want level %d", r.stdout, r.err, want)
	}
}

// checkNewACLs checks that a command derives the ACL of a new znode from its protected parent, and
// that a ZooKeeper client still gets the ACL that it has requested.
func (m *migration) checkNewACLs() {
	c, requested := m.connect(), protectedPath+"/new-by-client"
	c.Must(persistent(requested, ""))
	derived := append(slices.Clone(protectedACL), zktest.ACL(15, "x509", "CN=web")) // its creator
	for path, want := range map[string][]jute.ACL{
		requested: openACL, m.createByCommand("new-by-command"): derived,
	} {
		if got := c.Read(jute.OpGetACL, path)[0].ACLs(); !slices.Equal(got, want) {
			m.t.Errorf("ACL of %s = %v, want %v", path, got, want)
		}
	}
}

// checkPhase checks the phase that "strata migrate status" shows.
func (m *migration) checkPhase(want string) {
	if got := m.run("migrate status %s", m.flags); !strings.Contains(got, want) {
		m.t.Errorf("strata migrate status = %q, want the phase %q", got, want)
	}
}

// Releases up to 0.11.0 stored these migrations at feature level 2. The restart raises that level,
// and leaves them reversible.
func TestMigrationOfEarlierReleasesCanBeFinalized(t *testing.T) {
	forEachFixture(t, hasLevel5, func(t *testing.T, w *workspace) {
		m := w.newMigration(migratedDir)
		run := m.startRun("false")
		m.awaitClientPort()
		m.expectCredentialRequired(run)
		m.checkValues("before the finalization")
		if w.finalized {
			m.checkZnodes("before the finalization", w.want.MigratedZnodes)
		} else {
			m.connect().Must(persistent(protectedPath, "", protectedACL...))
		}
		m.checkServedLevel(run, w.servedLevel())
		m.checkNewACLs()
		m.checkPhase("reversible")
		ttl := zktest.CreateTTL(migratedPath+"/ttl", decades)
		if code := m.connect().Try(ttl); code != jute.CodeUnimplemented {
			t.Errorf("create with a TTL before the finalization = %v, want Unimplemented", code)
		}

		m.run("migrate finalize %s --yes", m.flags)
		m.checkPhase("finalized")
		m.checkValues("after the finalization")
		m.connect().Must(ttl)
		m.stop(run)
	})
}

// After the finalization, the operator replaces "strata migrate run" with "strata serve".
func TestMigrationFinalizedByEarlierReleasesStaysFinalized(t *testing.T) {
	hasFinalized := func(f *fixture) bool { return f.finalized }
	forEachFixture(t, hasFinalized, func(t *testing.T, w *workspace) {
		m := w.newMigration(finalizedDir)
		run := m.startRun("false")
		m.awaitClientPort()
		m.checkZnodes("in strata migrate run", w.want.FinalizedZnodes)
		m.checkPhase("finalized")
		m.stop(run)

		serve := m.startServing("serve", "--config", m.config, "--key-file", "ca/one/strata.key")
		m.expectCredentialRequired(serve)
		m.checkZnodes("in strata serve", w.want.FinalizedZnodes)
		m.checkServedLevel(serve, w.servedLevel())
		m.checkNewACLs()
		m.connect().Must(zktest.CreateTTL(migratedPath+"/new-ttl", decades))
		m.stop(serve)
	})
}
