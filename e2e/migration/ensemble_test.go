//go:build foreign && linux

package migration

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const waitTimeout = 2 * time.Minute

var jvm = zktest.JVMOptions()

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func until(t *testing.T, description string, done func() bool) {
	t.Helper()
	polltest.Until(t, description, 20*time.Millisecond, waitTimeout, done)
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func freeAddr(t *testing.T) string {
	addr, err := ports.Free()
	check(t, err)
	return addr
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// child is a process whose stdin stays open until the test closes it.
type child struct {
	*process.Process
	stdin io.Closer
}

func start(t *testing.T, name string, args ...string) *child {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdin, err := cmd.StdinPipe()
	check(t, err)
	proc, err := process.Start(cmd, process.Options{})
	check(t, err)
	t.Cleanup(func() {
		if proc.Kill(); t.Failed() {
			// Omit progress lines and stack frames, which would displace the errors.
			lines := slices.DeleteFunc(strings.Split(proc.Log(), "\n"), func(l string) bool {
				return l == "locked" || strings.HasPrefix(l, "acked ") || strings.HasPrefix(l, "\tat ")
			})
			t.Logf("%s:\n%s", name, process.Tail(strings.Join(lines, "\n"), 25))
		}
	})
	return &child{proc, stdin}
}

// printed returns the rest of each complete line that starts with prefix.
func (p *child) printed(prefix string) (rests []string) {
	for line := range strings.Lines(p.Log()) {
		line, complete := strings.CutSuffix(line, "\n")
		if rest, ok := strings.CutPrefix(line, prefix); ok && complete {
			rests = append(rests, rest)
		}
	}
	return rests
}

// server is a ZooKeeper server and the "strata migrate run" beside it.
type server struct {
	dir, client, admin string
	quorum             string // empty for a standalone server
	agent              *child
}

func (s *server) file(name string) string { return filepath.Join(s.dir, name) }

func (s *server) serves() bool { return s.system() != "" }

// system returns "zookeeper" or "strata", whichever serves clients, or "".
func (s *server) system() string {
	if status := zktest.Status(s.client); status == nil {
		return ""
	} else if strings.Contains(status["Zookeeper version"], "strata") {
		return "strata"
	}
	return "zookeeper"
}

// newServer writes the configuration and the scripts of a server. lines are added to its zoo.cfg,
// in which ADMIN_PORT stands for a free port.
func newServer(t *testing.T, jars string, id int, lines string, jvm []string) *server {
	s := &server{dir: t.TempDir(), client: freeAddr(t), admin: freeAddr(t)}
	if !strings.Contains(lines, "ADMIN_PORT") {
		lines += "admin.enableServer=false\n"
	}
	for name, text := range map[string]string{
		"myid": fmt.Sprintln(id),
		"zoo.cfg": fmt.Sprintf("tickTime=2000\ninitLimit=30\nsyncLimit=10\ndataDir=%s\n"+
			"dataLogDir=%[1]s/log\nclientPortAddress=127.0.0.1\nclientPort=%s\n"+
			"%s", s.dir, portOf(s.client), strings.ReplaceAll(lines, "ADMIN_PORT", portOf(s.admin))),
		"start": fmt.Sprintf("cd %s\njava %s -cp '%s/*' %s %[1]s/zoo.cfg >>out 2>&1 &\necho $! >pid\n",
			s.dir, strings.Join(jvm, " "), jars, zktest.ServerClass),
		// The check of the command line keeps a reused process ID from being killed.
		"stop": fmt.Sprintf("cd %s\npid=$(cat pid)\n"+
			"if grep -qs %[1]s/zoo.cfg /proc/$pid/cmdline; then kill -9 $pid; fi\n", s.dir),
	} {
		check(t, os.WriteFile(s.file(name), []byte(text), 0o600))
	}
	check(t, os.Mkdir(s.file("log"), 0o700))
	t.Cleanup(func() {
		exec.Command("sh", s.file("stop")).Run()
		if out, _ := os.ReadFile(s.file("out")); t.Failed() {
			t.Logf("ZooKeeper %d:\n%s", id, out[max(0, len(out)-1500):])
		}
	})
	return s
}

// layout describes an ensemble.
type layout struct {
	voters, observers int      // a single voter is a standalone server
	lines             string   // see newServer
	jvm               []string // override the default options
	// flags returns additional flags of "strata migrate run". It may be nil.
	flags func(*testing.T, *server) []string
}

// ensemble is the running servers of a layout.
type ensemble struct {
	layout        layout
	binary, hosts string
	servers       []*server
	flags         []string // of all migrate commands, apart from --config
}

func newEnsemble(t *testing.T, binary, jars string, l layout) *ensemble {
	e := &ensemble{binary: binary, layout: l}
	n, lines := l.voters+l.observers, l.lines
	var agents, clients []string
	quorum := make([]string, n)
	for id := 1; id <= n && n > 1; id++ {
		quorum[id-1] = freeAddr(t)
		lines += fmt.Sprintf("server.%d=%s:%s", id, quorum[id-1], portOf(freeAddr(t)))
		if id > l.voters {
			lines += ":observer"
		}
		lines += "\n"
		agents = append(agents, fmt.Sprintf("%d=%s", id, freeAddr(t)))
	}
	if n == 1 {
		agents = []string{"0=" + freeAddr(t)}
	}
	key := filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(key, []byte(run(t, binary, "key")), 0o600))
	e.flags = []string{"--key-file", key, "--peers", strings.Join(agents, ",")}
	for id := 1; id <= n; id++ {
		s := newServer(t, jars, id, lines, slices.Concat(jvm, l.jvm))
		s.quorum = quorum[id-1]
		e.servers, clients = append(e.servers, s), append(clients, s.client)
		run(t, "sh", s.file("start"))
		e.startAgent(t, s)
	}
	e.hosts = strings.Join(clients, ",")
	e.awaitAll(t)
	return e
}

func (e *ensemble) awaitAll(t *testing.T) {
	t.Helper()
	for _, s := range e.servers {
		until(t, s.client+" serves", s.serves)
	}
}

func (e *ensemble) args(s *server, command string, more ...string) []string {
	return slices.Concat([]string{"migrate", command, "--config", s.file("zoo.cfg")}, e.flags, more)
}

func (e *ensemble) startAgent(t *testing.T, s *server) {
	args := e.args(s, "run", "--admin-listen", s.admin,
		"--stop-command", "sh "+s.file("stop"), "--start-command", "sh "+s.file("start"))
	if s.quorum == "" {
		args = append(args, "--bind", freeAddr(t))
	}
	if e.layout.flags != nil {
		args = append(args, e.layout.flags(t, s)...)
	}
	s.agent = start(t, e.binary, args...)
	until(t, "the agent is ready", func() bool { return len(s.agent.printed("ready ")) > 0 })
}

// eagerHosts is a zk.HostProvider that reconnects every 10 ms, instead of every second.
type eagerHosts struct {
	hosts []string
	next  int
}

func (h *eagerHosts) Init(hosts []string) error { h.hosts = hosts; return nil }

func (h *eagerHosts) Len() int { return len(h.hosts) }

func (h *eagerHosts) Connected() {}

func (h *eagerHosts) Next() (host string, retryStart bool) {
	time.Sleep(10 * time.Millisecond)
	h.next++
	// Pending requests fail only after retryStart.
	return h.hosts[h.next%len(h.hosts)], h.next%3000 == 0
}

// dialServing connects only to a server that serves. A standalone ZooKeeper server never responds
// on a connection that it accepts early in its start.
func dialServing(network, addr string, timeout time.Duration) (net.Conn, error) {
	if s := (server{client: addr}); !s.serves() {
		return nil, fmt.Errorf("%s is not serving", addr)
	}
	return net.DialTimeout(network, addr, timeout)
}

func connect(t *testing.T, hosts string) *zk.Conn {
	t.Helper()
	conn, _, err := zk.Connect(strings.Split(hosts, ","), 30*time.Second,
		zk.WithHostProvider(new(eagerHosts)), zk.WithDialer(dialServing),
		zk.WithMaxConnBufferSize(4<<20),
		zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)))
	check(t, err)
	t.Cleanup(conn.Close)
	until(t, "the client has a session", func() bool { return conn.State() == zk.StateHasSession })
	return conn
}
