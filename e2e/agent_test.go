//go:build integration || long

package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// serving returns the member to which agent is connected.
func (c cluster) serving(t *testing.T, agent *member) *member {
	t.Helper()
	s, err := agent.Status()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(c, func(m *member) bool { return m.Name == s.Member })
	if i < 0 {
		t.Fatalf("agent's member = %q, want one of the cluster", s.Member)
	}
	return c[i]
}

// When an agent's member is killed, the agent's clients keep their connections, sessions,
// ephemerals and watches, and each write is applied once.
func TestAgentClientsSurviveMemberCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	testAgentFailover(t, c, startAgent(t, c))
}

func TestTLSAgentClientsSurviveMemberCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	members, agent := tlsFlags(t)
	c := startCluster(t, members...)
	testAgentFailover(t, c, startAgent(t, c, agent...))
}

func testAgentFailover(t *testing.T, c cluster, agent *member) {
	client := connect(t, 20*time.Second, append(cluster{agent}, c...)...)
	client.makePath(t, "/app/counter")
	client.makePath(t, "/services/api")
	for _, path := range []string{"/app/owner", "/services/api/one:1"} {
		if _, err := client.Create(path, nil, zk.FlagEphemeral, openACL); err != nil {
			t.Fatal(err)
		}
	}
	_, stat, changed, err := client.GetW("/app/counter")
	if err != nil {
		t.Fatal(err)
	}

	killed := c.serving(t, agent)
	rest := c.without(killed)
	other := connect(t, 10*time.Second, rest...)
	crashed := connect(t, 4*time.Second, rest...)
	if _, err := crashed.Create("/app/gone", nil, zk.FlagEphemeral, openACL); err != nil {
		t.Fatal(err)
	}
	// An eventual write survives the loss of its member only once another member has it.
	until(t, "the registration is replicated", other.checkExists("/services/api/one:1", true))
	killed.signal(t, syscall.SIGKILL)
	crashed.kill()
	until(t, "another client changes the watched znode", func() error {
		_, err := other.Set("/app/counter", []byte("changed"), stat.Version)
		return err
	})
	select {
	case e := <-changed:
		if e.Type != zk.EventNodeDataChanged {
			t.Errorf("event = %v, want a data change", e)
		}
	case <-time.After(waitTimeout):
		t.Error("the watch did not fire")
	}
	stat.Version++ // for the other client's write
	for i := range 20 {
		// A write that was applied twice would make the next version check fail.
		if stat, err = client.Set("/app/counter", []byte(fmt.Sprint(i)), stat.Version); err != nil {
			t.Fatalf("Set %d: %v", i, err)
		}
	}
	if client.disconnects() != 0 || client.sessionsLost() != 0 {
		t.Errorf("client lost %d connections and %d sessions in the failover, want 0 and 0",
			client.disconnects(), client.sessionsLost())
	}
	until(t, "the session of the crashed client expires", other.checkExists("/app/gone", false))
	for _, path := range []string{"/app/owner", "/services/api/one:1"} {
		if err := other.checkExists(path, true)(); err != nil {
			t.Error(err)
		}
	}

	// After a graceful stop of the agent, its client resumes the session at a member.
	if code := agent.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0", code)
	}
	until(t, "the client reconnects to a member", client.checkExists("/app/owner", true))
	if client.disconnects() != 1 || client.sessionsLost() != 0 {
		t.Errorf("client lost %d connections and %d sessions with the agent, want 1 and 0",
			client.disconnects(),
			client.sessionsLost())
	}
}

func TestLockThroughAgentSurvivesMemberCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	agent := startAgent(t, c)
	testLockContention(t, 6, 10, func() { c.serving(t, agent).signal(t, syscall.SIGKILL) }, agent)
}

// "strata watch" prints each change once while the members are killed in turn.
func TestWatchCommandSurvivesMemberCrashes(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	expectLines, stopWatch := startWatch(t, "/a", "--members", c.binds())
	expectLines("complete /a")
	for i, m := range c {
		m.signal(t, syscall.SIGKILL)
		set := exec.Command(binary, "set", "/a/b", "without "+m.Name, "--members", c.binds())
		if text, err := set.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if i == 0 {
			expectLines("present /a")
		}
		expectLines("present /a/b without " + m.Name)
		m.StartForTest(t)
		m.waitReady(t)
	}
	stopWatch()
}

// startWatch runs "strata watch -r". expect checks its next lines. stop terminates it, and checks
// that it prints nothing more and exits cleanly.
func startWatch(t *testing.T, path string, args ...string) (expect func(...string), stop func()) {
	t.Helper()
	lines := make(chan string, 100)
	cmd := exec.Command(binary, append([]string{"watch", "-r", path}, args...)...)
	watch := process.StartForTest(t, cmd, process.Options{
		Name: "strata watch",
		OnLine: func(line string) {
			select {
			case lines <- line:
			case <-t.Context().Done():
			}
		},
	})
	expect = func(want ...string) {
		t.Helper()
		for _, want := range want {
			select {
			case line := <-lines:
				if line != want {
					t.Fatalf("strata watch printed %q, want %q", line, want)
				}
			case <-time.After(waitTimeout):
				t.Fatalf("strata watch printed nothing, want %q", want)
			}
		}
	}
	return expect, func() {
		t.Helper()
		if err := watch.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if code, err := watch.Wait(waitTimeout); err != nil || code != 0 {
			t.Errorf("exit code of strata watch = %d, %v; want 0", code, err)
		}
		for len(lines) > 0 {
			t.Errorf("strata watch printed %q, want no more output", <-lines)
		}
	}
}
