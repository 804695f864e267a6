//go:build foreign && linux

package migration

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

var (
	version = flag.String("migration.zookeeper", "3.9.7", "ZooKeeper version, from Maven Central")
	trips   = flag.Int("migration.trips", 1, "number of round trips")
	crashes = flag.String("migration.crash", "none",
		"steps after which the command and one server's agent are killed, one per round trip in turn: none, preflight, prepare, accept, commit")
	znodes = flag.Int("migration.znodes", 0, "additional znodes of 100 bytes")
	kafka  = flag.Bool("migration.kafka", false, "also produce to a Kafka broker")
)

func strataBinary(t *testing.T) string {
	binary, err := process.Binary(t.TempDir())
	check(t, err)
	return binary
}

// compile compiles a Java source file into the directory of its jars, and returns the directory.
func compile(t *testing.T, dir, source string) string {
	run(t, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none",
		"-Xlint:all,-path,-options,-classfile", "-Werror", "-d", dir, "-cp", dir+"/*", source)
	return dir
}

func serverJars(t *testing.T) string {
	return zktest.ZooKeeperJars(t, *version, "5.9.0")
}

func java(t *testing.T, jars string, args ...string) *child {
	return start(t, "java", slices.Concat(jvm, []string{"-cp", jars + ":" + jars + "/*"}, args)...)
}

// TestCutoverAndRollbackKeepWritesAndLocks migrates an ensemble and rolls it back under load, and
// finally exports it.
//
// The loads print "acked PATH" for each acknowledged create, "locked" for each turn of a contended
// lock, "violation" if a lock has two holders, and "lost" if a session expires. Each also holds one
// lock throughout, for which another session waits.
func TestCutoverAndRollbackKeepWritesAndLocks(t *testing.T) {
	jars := compile(t, serverJars(t), "Load.java")
	clientJars, parents := jars, "containers"
	if strings.HasPrefix(*version, "3.4.") {
		// Curator 5 needs a newer server, and the 3.4 client does not work on Java 14 and later.
		clientJars = compile(t, zktest.ZooKeeperJars(t, "3.5.10", "2.13.0"), "Load.java")
		parents = "persistent"
	}
	e := newEnsemble(t, strataBinary(t), jars, layout{voters: 3})
	fill(t, e, *znodes)
	loads := map[string]*child{
		"/kazoo":   start(t, "python3", "load.py", e.hosts),
		"/curator": java(t, clientJars, "Load", e.hosts, parents),
	}
	var broker, producer *child
	if *kafka {
		broker, producer = startKafka(t, e)
	}
	verify := func() {
		t.Helper()
		e.awaitAll(t)
		for parent, load := range loads {
			awaitMore(t, load, "acked ")
			awaitMore(t, load, "locked")
			checkLoad(t, e, parent, load)
		}
		if *kafka {
			awaitMore(t, producer, "acked ")
			checkKafka(t, broker, producer)
		}
	}
	verify()
	t.Log(run(t, e.binary, e.args(e.servers[0], "check")...))
	steps := strings.Split(*crashes, ",")
	for trip := range *trips {
		for _, command := range []string{"cutover", "rollback"} {
			step, victim := steps[trip%len(steps)], e.servers[trip%3]
			if step != "none" {
				crash(t, e, victim, command, step)
				verify() // the servers end the switch without a command
			}
			out := strings.Split(strings.TrimSpace(run(t, e.binary, e.args(victim, command)...)), "\n")
			t.Logf("%s, trip %d, crash after %s: %s", *version, trip+1, step, strings.Join(out, "; "))
			verify()
			if command == "cutover" {
				checkFence(t, victim)
			}
		}
	}
	run(t, e.binary, e.args(e.servers[0], "cutover")...)
	verify()
	checkExport(t, e, jars)
}

func awaitMore(t *testing.T, p *child, prefix string) {
	t.Helper()
	n := len(p.printed(prefix))
	until(t, fmt.Sprintf("%s prints %q again", p, prefix),
		func() bool { return len(p.printed(prefix)) > n+3 })
}

func checkLoad(t *testing.T, e *ensemble, parent string, load *child) {
	t.Helper()
	if len(load.printed("violation")) > 0 || len(load.printed("lost")) > 0 {
		t.Fatalf("%s: %d lock violations and %d lost sessions", parent,
			len(load.printed("violation")), len(load.printed("lost")))
	}
	acked := load.printed("acked " + parent + "/")
	for _, s := range e.servers {
		conn := connect(t, s.client)
		_, err := conn.Sync(parent)
		check(t, err)
		names, _, err := conn.Children(parent)
		check(t, err)
		conn.Close()
		slices.Sort(names)
		for _, name := range acked {
			if _, found := slices.BinarySearch(names, name); !found {
				t.Fatalf("%s lacks the acknowledged znode %s/%s", s.client, parent, name)
			}
		}
	}
}

// crash kills the command and the victim's agent once a majority has completed the step.
func crash(t *testing.T, e *ensemble, victim *server, command, step string) {
	p := start(t, e.binary, e.args(victim, command)...)
	until(t, step+" is done", func() bool {
		return slices.ContainsFunc(p.printed(command+": "),
			func(line string) bool { return strings.HasSuffix(line, step+" done") })
	})
	p.Kill()
	victim.agent.Kill()
	e.startAgent(t, victim)
}

// checkFence starts ZooKeeper as a supervisor would, and expects it to exit.
func checkFence(t *testing.T, s *server) {
	supervisor := start(t, "sh", "-c", ". "+s.file("start")+"; wait; echo exited")
	until(t, "the fenced ZooKeeper exits", func() bool { return len(supervisor.printed("exited")) > 0 })
}

// checkExport starts a standalone ZooKeeper from an export, in which a session's ephemeral znode
// must be unchanged.
func checkExport(t *testing.T, e *ensemble, jars string) {
	conn := connect(t, e.hosts)
	_, err := conn.Create("/exported", []byte("x"), zk.FlagEphemeral, zk.WorldACL(zk.PermRead))
	check(t, err)
	_, want, err := conn.Get("/exported")
	check(t, err)
	s := newServer(t, jars, 1, "", jvm)
	run(t, e.binary, "export", "--admin", e.servers[0].admin, "--to", s.dir)
	run(t, "sh", s.file("start"))
	until(t, "ZooKeeper serves the export", s.serves)
	data, got, err := connect(t, s.client).Get("/exported")
	if err != nil || string(data) != "x" || *got != *want {
		t.Errorf("exported znode: %q, %+v, %v; want %+v", data, got, err, want)
	}
}

func fill(t *testing.T, e *ensemble, n int) {
	conn := connect(t, e.hosts)
	defer conn.Close()
	for dir := 0; dir*1000 < n; dir++ {
		var ops []any
		for i := range 1000 {
			path := fmt.Sprintf("/fill-%d", dir)
			if i > 0 {
				path += fmt.Sprint("/", i)
			}
			ops = append(ops,
				&zk.CreateRequest{Path: path, Data: make([]byte, 100), Acl: zk.WorldACL(zk.PermAll)})
		}
		_, err := conn.Multi(ops...)
		check(t, err)
	}
}

func startKafka(t *testing.T, e *ensemble) (broker, producer *child) {
	jars := compile(t, zktest.Jars(t, "../kafka/pom.xml"), "../kafka/Records.java")
	dir, addr := t.TempDir(), freeAddr(t)
	config := filepath.Join(dir, "server.properties")
	check(t, os.WriteFile(config, fmt.Appendf(nil, "broker.id=1\nlisteners=PLAINTEXT://%s\n"+
		"log.dirs=%s/logs\nzookeeper.connect=%s\nzookeeper.session.timeout.ms=30000\n"+
		"log.cleaner.enable=false\n", addr, dir, e.hosts), 0o600))
	broker = java(t, jars, "-Dlog4j.configuration=file:../kafka/log4j.properties", "kafka.Kafka",
		config)
	conn := connect(t, e.hosts)
	defer conn.Close()
	until(t, "Kafka has a controller", func() bool {
		exists, _, _ := conn.Exists("/controller")
		return exists
	})
	return broker, java(t, jars, "Records", "produce", addr, "numbers", "1")
}

var sessionExpired = regexp.MustCompile(`(?i)session.*\bexpired\b`)

func checkKafka(t *testing.T, broker, producer *child) {
	t.Helper()
	if lost := producer.printed("lost "); len(lost) > 0 {
		t.Fatalf("Kafka lost records: %v", lost)
	}
	for _, line := range broker.printed("") {
		if sessionExpired.MatchString(line) {
			t.Fatalf("the broker lost its session: %s", line)
		}
	}
}
