package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// waitTimeout limits a wait for a condition or an exit. The machine may be busy.
const waitTimeout = 30 * time.Second

// shortTick allows session timeouts as low as one second, which keeps the tests short.
var shortTick = []string{"--tick", "500ms"}

// freeListeners lets a server choose its client and admin ports.
var freeListeners = []string{"--zk-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"}

// member is a strata process: a member or an agent.
type member struct {
	launch.Server
	dir string
}

// newMember configures a member with free client and admin ports, without starting it.
func newMember(t *testing.T, name string, args ...string) *member {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	args = slices.Concat(freeListeners, shortTick, args)
	return &member{launch.Server{
		Name: name, Program: binary, Args: launch.Member{Name: name, Dir: dir}.Args(args...),
	}, dir}
}

// pause sends SIGSTOP and waits until the process has stopped.
func (m *member) pause(t *testing.T) {
	t.Helper()
	if err := m.Pause(waitTimeout); err != nil {
		t.Fatal(err)
	}
}

func (m *member) resume(t *testing.T) {
	t.Helper()
	if err := m.Resume(); err != nil {
		t.Fatal(err)
	}
}

func (m *member) waitReady(t *testing.T) {
	t.Helper()
	if err := m.WaitReady(); err != nil {
		t.Fatal(err)
	}
	if m.Bind == "" {
		t.Fatalf("stdout = %q, want a ready line with a members= address", m.Stdout)
	}
}

// signal sends sig to a running process and returns its exit code, or -1 if the signal killed it.
func (m *member) signal(t *testing.T, sig syscall.Signal) int {
	t.Helper()
	if err := m.Signal(sig); err != nil {
		t.Fatal(err)
	}
	return m.wait(t)
}

func (m *member) wait(t *testing.T) int {
	t.Helper()
	code, err := m.Wait(waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return code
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
		m.StartForTest(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	return c
}

// leader waits until all members in c report the same leader, and returns it.
func (c cluster) leader(t *testing.T) (leader *member) {
	t.Helper()
	until(t, "the members agree on a leader", func() (err error) {
		leader, err = launch.Leader(c)
		return err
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
	m.StartForTest(t)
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
