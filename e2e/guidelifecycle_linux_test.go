//go:build foreign

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
	"github.com/strata-coord/strata/e2e/internal/zktest"
)

// lifecycle is a cluster from the security recipe, on which the manual's procedures run in order.
type lifecycle struct {
	*guideCluster
	t        *testing.T
	security *guide.Page
	servers  []*guideProcess
	api      *guideHost
}

func testSecuredLifecycle(t *testing.T, g *guide.Page) {
	l := &lifecycle{guideCluster: newGuideCluster(t, g), t: t, security: g}
	l.servers = l.startMembers(t, g)
	agent := l.closeTree(t, g)
	l.admin.shell("strata ca --agent guest")
	l.addApplication()
	l.shareLock()
	agent.stop()
	for _, step := range []func(){
		l.removeApplication, l.replaceMember, l.backUpAndRestore, l.restoreEmptied, l.upgrade,
	} {
		step()
		l.expectSecured()
	}
}

// kazooAs returns a command that runs Python statements with a client k of member one, which has
// the named certificate and the default ACL.
func kazooAs(name, statements string) string {
	return fmt.Sprintf(`exec python3 -uc 'from kazoo.client import KazooClient; import signal
k = KazooClient("10.0.0.1:2281", use_ssl=True, ca="%[1]s/ca.pem", certfile="%[1]s/cert.pem", keyfile="%[1]s/key.pem")
k.start(); %s'`, name, statements)
}

// register registers an instance of web with a ZooKeeper client.
func (l *lifecycle) register(id string) *guideProcess {
	return l.web.start(kazooAs("web", `k.create("/services/web/`+id+
		`", b"{\"addr\": \"10.0.0.4:9000\"}", ephemeral=True, makepath=True); print("created", 1); signal.pause()`,
	)).awaitOutput("created 1")
}

func (l *lifecycle) addApplication() {
	l.api = l.network.addHost("api", 5)
	l.admin.run(l.security.Block(l.t, "strata ca --agent api"))
	l.api.run("export STRATA_MEMBERS=10.0.0.1:7400 STRATA_TLS_DIR=api\n")
	l.api.await("strata ls /services/web && echo granted", "granted")
	l.web.start("mkdir site; echo hello > site/index.html; exec python3 -m http.server -d site 9000")
	defer l.register("first").Kill()
	l.api.await("strata services web", "passing")
	l.api.await(`curl -sS "$(strata services web | grep -om1 '10[0-9.]*:9000')"`, "hello")
	l.api.run("strata set /services/web/first x # denied\nstrata rm /services/web/first # denied\n")
}

// shareLock passes a lock from web, with Curator 5.6, to api. That release checks each ancestor.
func (l *lifecycle) shareLock() {
	source, err := filepath.Abs("testdata/SecuredLock.java")
	if err != nil {
		l.t.Fatal(err)
	}
	holder := l.web.start(fmt.Sprintf("exec java -cp '%s/*' %q 127.0.0.1:2181 /locks/shared/job",
		zktest.ZooKeeperJars(l.t, "3.9.7", "5.6.0"), source)).awaitOutput("holding the lock")
	const lock = `print("acquired", k.Lock("/locks/shared/job", extra_lock_patterns=["-lock-"]).acquire(blocking=False)); k.stop()`
	l.api.await(kazooAs("api", lock), "acquired False")
	l.admin.run("strata ls /locks/shared/job --tls-dir strata-ca/guest # denied\n")
	if _, err := holder.Stop(syscall.SIGTERM, waitTimeout); err != nil {
		l.t.Fatal(err)
	}
	l.api.await(kazooAs("api", lock), "acquired True")
}

func (l *lifecycle) removeApplication() {
	for _, h := range l.holders() {
		l.admin.run(guide.ForHost(l.security.Block(l.t, "strata acl revoke"), h.name, h.addr))
	}
	l.admin.await("strata acl get -r / > acls && ! grep CN=api acls && echo removed", "removed")
}

func (l *lifecycle) replaceMember() {
	membership := guide.Read(l.t, "../docs/membership.md")
	l.servers[2].Kill()
	l.members[2].shell("rm -r strata-data three")
	l.admin.await("strata members --members 10.0.0.3:7400,10.0.0.1:7400", "dead")
	l.admin.run(membership.Block(l.t, "scp -r strata-ca/three"))
	l.servers[2] = l.members[2].run(membership.Block(l.t, "strata serve --name three")).awaitReady()
	l.admin.await("strata members | grep three", " voter")
}

func (l *lifecycle) backUpAndRestore() {
	backup := guide.Read(l.t, "../docs/backup.md")
	l.admin.run(backup.Block(l.t, "strata backup verify monday.strata"))
	l.web.shell("strata set /config/web/limits 5")
	l.admin.run(backup.Block(l.t, "strata backup before.strata"))
}

// restoreEmptied loses all disks. An instance registers in the empty cluster before the restore.
func (l *lifecycle) restoreEmptied() {
	for i, s := range l.servers {
		s.Kill()
		l.members[i].shell("rm -r strata-data")
	}
	l.servers = l.startMembers(l.t, l.security)
	l.web.shell("strata set /services/web/static/a x --members 10.0.0.1:7400")
	defer l.register("meanwhile").Kill()
	l.admin.await("strata get /services/web/meanwhile --members 10.0.0.2:7400", "9000")
	l.admin.shell("strata restore monday.strata --yes --members 10.0.0.2:7400")
	l.admin.await("strata acl get -r /services > acls && ! grep world acls && echo closed", "closed")
	l.web.await("strata get /services/web/meanwhile", "9000")
}

func (l *lifecycle) upgrade() {
	upgrades, next := guide.Read(l.t, "../docs/upgrades.md"), buildNext(l.t)
	for i, h := range l.members {
		h.shell("strata backup own.strata --stale")
		l.servers[i].stop()
		l.admin.await("strata status && echo failed over", "failed over")
		h.shell(fmt.Sprintf("mount --bind %q /usr/bin/strata", next))
		l.servers[i] = h.start(l.servers[i].script).awaitReady()
	}
	commands := guide.SplitCommands(l.t, upgrades.Block(l.t, "strata upgrade --yes"))
	l.admin.await(commands[0], "all members support level") // a preview exits with 1
	l.admin.await(commands[1], "raised to level")
}

// expectSecured checks at every member that web has its data, and that others are locked out.
func (l *lifecycle) expectSecured() {
	l.t.Helper()
	path := strings.TrimSpace(l.web.shell(kazooAs("web",
		`print(k.create("/locks/web/probe", sequence=True)); k.stop()`) + " 2> /dev/null"))
	for _, h := range l.members {
		at := " --members " + h.addr + ":7400"
		l.web.await("strata get /config/web/limits"+at, "100")
		l.api.await("strata ls /services/web"+at, "all members rejected this agent")
		l.admin.await("strata get --tls-dir strata-ca/guest "+path+at, "permission denied")
		l.admin.await("strata status"+at+" > status && ! grep warning status && echo closed", "closed")
	}
}

// testRestoreIntoNewCluster loses all members, and rebuilds the cluster as the backup guide does.
func testRestoreIntoNewCluster(t *testing.T, g *guide.Page) {
	backup := guide.Read(t, "../docs/backup.md")
	c := newGuideCluster(t, g)
	servers := c.startMembers(t, g)
	c.closeTree(t, g).stop()
	c.admin.run(backup.Block(t, "strata backup verify monday.strata"))
	for _, s := range servers {
		s.Kill()
		s.host.shell("rm -r strata-data")
	}

	c.admin.shell("scp monday.strata 10.0.0.1:")
	c.members[0].run(backup.Block(t, "strata restore monday.strata --data-dir /var/lib/strata"))
	for _, h := range c.members {
		h.run(guide.ForHost(backup.Block(t, "strata serve --name one"), h.name, h.addr)).awaitReady()
	}
	for _, h := range c.members {
		c.admin.await("strata members | grep -w "+h.name, " voter")
		at := " --members " + h.addr + ":7400"
		c.web.await("strata get /config/web/limits"+at, "100")
		c.web.run("strata set /config/other 100" + at + " # denied\n")
	}
}
