package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// waitTimeout limits every wait. It is generous because the machine may be busy.
const waitTimeout = 30 * time.Second

// shortTick allows session timeouts as low as one second, which keeps the tests short.
var shortTick = []string{"--tick", "500ms"}

// member is a strata process that can be restarted: a member, or an agent if command is "agent".
// Only one goroutine may start it.
type member struct {
	name    string
	dir     string
	args    []string // flags, reused by each restart
	program string   // binary of the next start; defaults to the binary under test
	wrap    []string // optional command that runs the binary
	command string   // subcommand; defaults to "serve"

	proc   *process.Process // the latest execution; its log is stderr
	ready  chan string      // receives the ready line
	stdout *process.Buffer

	zk, bind, admin, agents string // addresses from the ready line
}

// newMember configures a member with free client and admin ports, without starting it.
func newMember(t *testing.T, name string, args ...string) *member {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	flags := append([]string{"--name", name, "--data-dir", dir, "--zk-listen", "127.0.0.1:0",
		"--admin-listen", "127.0.0.1:0"}, shortTick...)
	return &member{name: name, dir: dir, args: append(flags, args...)}
}

// pause sends SIGSTOP and waits until the process has stopped.
func (m *member) pause(t *testing.T) {
	t.Helper()
	if err := m.proc.Pause(waitTimeout); err != nil {
		t.Fatal(err)
	}
}

func (m *member) resume(t *testing.T) {
	t.Helper()
	if err := m.proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// start starts the process, which is killed when the test finishes.
func (m *member) start(t *testing.T) {
	t.Helper()
	argv := slices.Concat(m.wrap, []string{cmp.Or(m.program, binary), cmp.Or(m.command, "serve")},
		m.args)
	ready, stdout := make(chan string, 1), new(process.Buffer)
	m.ready, m.stdout = ready, stdout
	m.proc = process.StartForTest(t, exec.Command(argv[0], argv[1:]...), process.Options{
		Name: m.name,
		OnLine: func(line string) {
			fmt.Fprintln(stdout, line)
			if strings.HasPrefix(line, "ready") {
				ready <- line
			}
		},
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("stdout of %s:\n%s", m.name, stdout)
		}
	})
}

// waitReady waits for the ready line and parses the addresses in it.
func (m *member) waitReady(t *testing.T) {
	t.Helper()
	select {
	case line := <-m.ready:
		for _, f := range strings.Fields(line) {
			key, value, _ := strings.Cut(f, "=")
			switch key {
			case "clients":
				m.zk = value
			case "members":
				m.bind = value
			case "admin":
				m.admin = value
			case "agents":
				m.agents = value
			}
		}
		if m.bind == "" {
			t.Fatalf("ready line = %q, want a members= address", line)
		}
	case <-m.proc.Exited():
		t.Fatalf("%s exited before it was ready: %v", m.name, m.proc.State())
	case <-time.After(waitTimeout):
		t.Fatalf("%s is not ready after %v", m.name, waitTimeout)
	}
}

// signal sends sig to a running process and returns its exit code, or -1 if the signal killed it.
func (m *member) signal(t *testing.T, sig syscall.Signal) int {
	t.Helper()
	if err := m.proc.Signal(sig); err != nil {
		t.Fatal(err)
	}
	return m.wait(t)
}

func (m *member) wait(t *testing.T) int {
	t.Helper()
	code, err := m.proc.Wait(waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// status is the part of /v1/status that the tests use.
type status struct {
	Member      string   `json:"member"`
	Role        string   `json:"role"`
	RaftState   string   `json:"raft_state"`
	Leader      string   `json:"leader"`
	Term        uint64   `json:"term"`
	CommitIndex uint64   `json:"commit_index"`
	Applied     uint64   `json:"applied_index"`
	Connections int      `json:"connections"`
	Sessions    int      `json:"sessions"`
	Watches     int      `json:"watches"`
	Notices     []string `json:"notices"`
	Members     []struct {
		Name string `json:"name"`
		Role string `json:"role"`
	} `json:"members"`
	Routes []struct {
		Prefix string `json:"prefix"`
		Tier   string `json:"tier"`
	} `json:"routes"`
}

func (m *member) status() (status, error) {
	var s status
	body, err := m.get("/v1/status", http.StatusOK)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal([]byte(body), &s)
}

// get sends a GET request to the admin listener. It fails unless the response has the status code.
func (m *member) get(path string, code int) (string, error) {
	r, err := http.Get("http://" + m.admin + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return "", err
	}
	if r.StatusCode != code {
		return string(body), fmt.Errorf("GET %s at %s = %s, want %d: %s", path, m.name, r.Status,
			code, body)
	}
	return string(body), nil
}

// until polls cond until it returns nil, and fails the test after waitTimeout.
func until(t *testing.T, description string, cond func() error) {
	t.Helper()
	polltest.UntilNoError(t, description, 10*time.Millisecond, waitTimeout, cond)
}

// freePort returns a free loopback address for a server that starts later.
func freePort(t *testing.T) string {
	t.Helper()
	addr, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// cluster is a list of member processes.
type cluster []*member

// startCluster starts three members and waits until they are ready.
func startCluster(t *testing.T, args ...string) cluster {
	t.Helper()
	binds := []string{freePort(t), freePort(t), freePort(t)}
	var c cluster
	for i, name := range []string{"one", "two", "three"} {
		flags := []string{"--bind", binds[i], "--join", strings.Join(binds, ","),
			"--bootstrap-expect", "3"}
		m := newMember(t, name, append(flags, args...)...)
		m.start(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	return c
}

// leader waits until all members in c report the same leader, and returns it.
func (c cluster) leader(t *testing.T) *member {
	t.Helper()
	var leader *member
	until(t, "the members agree on a leader", func() error {
		leader = nil
		names := map[string]int{}
		for _, m := range c {
			s, err := m.status()
			if err != nil {
				return err
			}
			names[s.Leader]++
			if s.RaftState == "leader" && s.Leader == m.name {
				leader = m
			}
		}
		if leader == nil || len(names) != 1 {
			return fmt.Errorf("reported leaders = %v, want one", names)
		}
		return nil
	})
	return leader
}

// without returns all members except one.
func (c cluster) without(excluded *member) cluster {
	var rest cluster
	for _, m := range c {
		if m != excluded {
			rest = append(rest, m)
		}
	}
	return rest
}

// writeFile writes a file, creating its parent directories.
func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func startOne(t *testing.T, args ...string) *member {
	t.Helper()
	m := newMember(t, "one", append([]string{"--bind", "127.0.0.1:0"}, args...)...)
	m.start(t)
	m.waitReady(t)
	return m
}

func readText(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
