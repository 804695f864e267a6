//go:build integration || long

package e2e

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Relays are killed one after the other. An agent's client must keep its connection, session and
// ephemerals, and "strata watch" must continue.
func TestAgentClientsSurviveRelayCrashes(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.Command(binary, "ca", "--dir", dir, "--member", "all", "--agent", "web",
		"--agent", "relay=127.0.0.1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	c := startCluster(t, "--key-file", file("all/strata.key"), "--member-tls-cert",
		file("all/cert.pem"))
	relays := make([]*member, 2)
	for i := range relays {
		relays[i] = startAgent(t, c, "--listen", "127.0.0.1:0", "--member-tls-cert",
			file("relay/cert.pem"))
	}
	relayAddrs, web := relays[0].Agents+","+relays[1].Agents,
		[]string{"--member-tls-cert", file("web/cert.pem")}
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(binary, append(append(args, "--members", relayAddrs),
			web...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
		return string(out)
	}

	agent := startAgentAt(t, relayAddrs, web...)
	client := connect(t, 20*time.Second, agent)
	client.makePath(t, "/services/api")
	client.makePath(t, "/locks/a")
	for _, path := range []string{"/locks/a/owner", "/services/api/one:1"} {
		if _, err := client.Create(path, nil, zk.FlagEphemeral, openACL); err != nil {
			t.Fatal(err)
		}
	}
	run("set", "/config/a", "0")
	for _, m := range c { // the watch and the final check read from a member's local state
		reader := connect(t, 10*time.Second, m)
		for _, path := range []string{"/config/a", "/services/api/one:1"} {
			until(t, m.Name+" has "+path, reader.checkExists(path, true))
		}
	}
	expectLines, stopWatch := startWatch(t, "/config/a",
		append([]string{"--members", relayAddrs}, web...)...)
	expectLines("present /config/a 0", "complete /config/a")

	relays[0].signal(t, syscall.SIGKILL)
	run("set", "/config/a", "1")
	expectLines("present /config/a 1")
	if got := run("get", "/config/a"); got != "1" {
		t.Errorf("strata get = %q, want 1", got)
	}
	// With the last relay down, agents connect directly to the members.
	relays[1].signal(t, syscall.SIGKILL)
	if _, err := client.Set("/config/a", []byte("2"), 1); err != nil {
		t.Fatal(err)
	}
	expectLines("present /config/a 2")
	stopWatch()

	if client.disconnects() != 0 || client.sessionsLost() != 0 {
		t.Errorf("client lost %d connections and %d sessions, want 0 and 0", client.disconnects(),
			client.sessionsLost())
	}
	other := connect(t, 10*time.Second, c...)
	for _, path := range []string{"/locks/a/owner", "/services/api/one:1"} {
		if err := other.checkExists(path, true)(); err != nil {
			t.Error(err)
		}
	}
}
