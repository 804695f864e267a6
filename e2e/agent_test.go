package e2e

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// secured returns the flags of members, and of an agent, that know each other by certificates.
func secured(t *testing.T) (members, agent []string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command(binary, "ca", "--dir", dir, "--member", "all", "--agent", "web").
		CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	return []string{"--key-file", file("all/strata.key"), "--member-tls-cert", file("all/cert.pem")},
		[]string{"--member-tls-cert", file("web/cert.pem")}
}

// startAgent runs strata agent for the clients of a host.
func startAgent(t *testing.T, members cluster, args ...string) *member {
	t.Helper()
	return startAgentAt(t, members.binds(), args...)
}

// startAgentAt is startAgent for one that knows these addresses alone.
func startAgentAt(t *testing.T, members string, args ...string) *member {
	t.Helper()
	a := &member{
		name: "agent", command: "agent",
		args: append([]string{"--members", members,
			"--zk-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"}, args...),
	}
	a.start(t)
	a.waitReady(t)
	return a
}

// binds are the addresses that agents connect to, as --members takes them.
func (c cluster) binds() string {
	var all []string
	for _, m := range c {
		all = append(all, m.bind)
	}
	return strings.Join(all, ",")
}

// of is the member that serves an agent.
func (c cluster) of(t *testing.T, agent *member) *member {
	t.Helper()
	s, err := agent.status()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(c, func(m *member) bool { return m.name == s.Member })
	if i < 0 {
		t.Fatalf("the agent is at %q", s.Member)
	}
	return c[i]
}

// Clients of an agent do not notice that its member is killed: they keep their connections,
// sessions, ephemerals and watches, and each write is applied once.
func TestAgentOutlivesItsMember(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	outliveMember(t, c, startAgent(t, c))
}

func TestSecuredAgentOutlivesItsMember(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	members, agent := secured(t)
	c := startCluster(t, members...)
	outliveMember(t, c, startAgent(t, c, agent...))
}

func outliveMember(t *testing.T, c cluster, agent *member) {
	client := connect(t, 20*time.Second, append(cluster{agent}, c...)...)
	client.makePath(t, "/app/counter")
	client.makePath(t, "/services/api")
	for _, path := range []string{"/app/owner", "/services/api/one:1"} {
		if _, err := client.Create(path, nil, zk.FlagEphemeral, everyone); err != nil {
			t.Fatal(err)
		}
	}
	_, stat, changed, err := client.GetW("/app/counter")
	if err != nil {
		t.Fatal(err)
	}

	killed := c.of(t, agent)
	rest := c.without(killed)
	other := connect(t, 10*time.Second, rest...)
	gone := connect(t, 4*time.Second, rest...)
	if _, err := gone.Create("/app/gone", nil, zk.FlagEphemeral, everyone); err != nil {
		t.Fatal(err)
	}
	killed.signal(t, syscall.SIGKILL)
	gone.kill()
	until(t, "another client changes what is watched", func() error {
		_, err := other.Set("/app/counter", []byte("changed"), stat.Version)
		return err
	})
	select {
	case e := <-changed:
		if e.Type != zk.EventNodeDataChanged {
			t.Errorf("the watch fires with %v", e)
		}
	case <-time.After(patience):
		t.Error("the watch does not fire")
	}
	stat.Version++ // the other client's
	for i := range 20 {
		// One that is applied twice has a version that the next one does not expect.
		if stat, err = client.Set("/app/counter", []byte(fmt.Sprint(i)), stat.Version); err != nil {
			t.Fatalf("write %d: %v", i, err)
		}
	}
	if client.disconnects() != 0 || client.sessionsLost() != 0 {
		t.Errorf("it cost %d connections and %d sessions", client.disconnects(), client.sessionsLost())
	}
	until(t, "a session that fell silent with the member ends", other.sees("/app/gone", false))
	for _, path := range []string{"/app/owner", "/services/api/one:1"} {
		if err := other.sees(path, true)(); err != nil {
			t.Error(err)
		}
	}

	// The agent ends in order, and its client goes on at a member with its session.
	if code := agent.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	until(t, "the client is at a member", client.sees("/app/owner", true))
	if client.disconnects() != 1 || client.sessionsLost() != 0 {
		t.Errorf("the agent's end cost %d connections and %d sessions", client.disconnects(),
			client.sessionsLost())
	}
}

func TestLocksThroughAnAgentWhoseMemberIsKilled(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	agent := startAgent(t, c)
	contend(t, 6, 10, func() { c.of(t, agent).signal(t, syscall.SIGKILL) }, agent)
}

// A watch of the command line goes on while one member after the other is killed, and tells each
// change once.
func TestWatchCommandOutlivesItsMembers(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	says, end := startWatch(t, "/a", "--members", c.binds())
	says("complete /a")
	for i, m := range c {
		m.signal(t, syscall.SIGKILL)
		set := exec.Command(binary, "set", "/a/b", "without "+m.name, "--members", c.binds())
		if text, err := set.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if i == 0 {
			says("present /a")
		}
		says("present /a/b without " + m.name)
		m.start(t)
		m.waitReady(t)
	}
	end()
}

// startWatch runs strata watch -r. says waits for the next lines, and end has it end in order.
func startWatch(t *testing.T, path string, args ...string) (says func(want ...string), end func()) {
	t.Helper()
	watch := exec.Command(binary, append([]string{"watch", "-r", path}, args...)...)
	pipe, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(pipe); s.Scan(); {
			lines <- s.Text()
		}
	}()
	t.Cleanup(func() {
		_ = watch.Process.Kill() // an error says that it has ended already
		for range lines {
		}
		_ = watch.Wait()
	})
	says = func(want ...string) {
		t.Helper()
		for _, want := range want {
			select {
			case line := <-lines:
				if line != want {
					t.Fatalf("the watch says %q, want %q", line, want)
				}
			case <-time.After(patience):
				t.Fatalf("the watch does not say %q", want)
			}
		}
	}
	return says, func() {
		t.Helper()
		if err := watch.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		for line := range lines {
			t.Errorf("it also says %q", line)
		}
		if err := watch.Wait(); err != nil {
			t.Error(err)
		}
	}
}
