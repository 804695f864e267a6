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
	"github.com/strata-coord/strata/internal/testkit/process"
)

// This file records and checks a migration from ZooKeeper that has not been finalized.

const (
	migratedDir  = "migrated" // the dataDir of a standalone ZooKeeper server after the cutover
	migratedPath = "/from-zookeeper"
	// zooKeeperJar is installed by Debian's package zookeeper. Only the recording needs it.
	zooKeeperJar = "/usr/share/java/zookeeper.jar"
)

// migration runs the "strata migrate" commands on migratedDir, with new addresses.
type migration struct {
	*workspace
	zk    string
	flags string // shared by all commands
}

func (w *workspace) newMigration() *migration {
	// The server has none of the cluster's credentials.
	plain := &workspace{fixture: &fixture{treeOnly: true}, t: w.t, dir: w.dir}
	m := &migration{workspace: plain, zk: freeAddr(w.t)}
	host, port, err := net.SplitHostPort(m.zk)
	check(w.t, err)
	config := m.write("migrated.cfg", fmt.Sprintf(
		"tickTime=200\ndataDir=%s\nclientPortAddress=%s\nclientPort=%s\nadmin.enableServer=false\n",
		m.path(migratedDir), host, port))
	m.flags = fmt.Sprintf("--config %s --key-file ca/one/strata.key --peers 0=%s", config, freeAddr(w.t))
	return m
}

// startRun starts "strata migrate run". Its start command fails, because no test rolls back.
func (m *migration) startRun(bind, stopCommand string) *launch.Server {
	admin := freeAddr(m.t)
	s := m.start(migratedDir, append(strings.Fields("migrate run "+m.flags), "--bind", bind,
		"--admin-listen", admin, "--stop-command", stopCommand, "--start-command", "false"))
	s.Admin = admin // this command's ready line omits it
	return m.awaitReady(s)
}

func (m *migration) awaitClientPort() {
	m.until(m.zk+" serves clients", func() bool { return zktest.Status(m.zk) != nil })
}

func (r *recorder) recordMigration() {
	m := r.newMigration()
	cmd := exec.Command("java", slices.Concat(zktest.JVMOptions(), []string{
		"-Dzookeeper.preAllocSize=64", "-cp", zooKeeperJar, zktest.ServerClass, m.path("migrated.cfg"),
	})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	process.StartForTest(r.t, cmd, process.Options{Name: "zookeeper"})
	m.awaitClientPort()
	zktest.Connect(r.t, m.zk).Must(persistent(migratedPath, "written by ZooKeeper"))

	r.want.MigratedAddress = freeAddr(r.t)
	run := m.startRun(r.want.MigratedAddress, fmt.Sprint("kill ", cmd.Process.Pid))
	m.run("migrate cutover %s", m.flags)
	zktest.Connect(r.t, m.zk).Must(persistent(migratedPath+"/after", "written by Strata"))
	m.stop(run)
}

func TestMigrationOfEarlierReleasesCanBeFinalized(t *testing.T) {
	forEachFixture(t, hasLevel5, func(t *testing.T, w *workspace) {
		m := w.newMigration()
		run := m.startRun(freeAddr(t), "false")
		m.awaitClientPort()
		m.expectCredentialRequired(run)
		m.run("migrate finalize %s --yes", m.flags)

		c := zktest.Connect(t, m.zk)
		for path, want := range map[string]string{
			migratedPath: "written by ZooKeeper", migratedPath + "/after": "written by Strata",
		} {
			if got := string(c.Must(zktest.Get(path))[0].Buffer()); got != want {
				t.Errorf("%s = %q, want %q", path, got, want)
			}
		}
		m.stop(run)
	})
}
