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

// One relay after the other is killed, with the agents behind them at work: a client of strata
// agent keeps its connection, its session and what that owns, and a watch of the command line goes
// on.
func TestRelaysAreKilled(t *testing.T) {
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
	at, web := relays[0].agents+","+relays[1].agents,
		[]string{"--member-tls-cert", file("web/cert.pem")}
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(binary, append(append(args, "--members", at),
			web...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
		return string(out)
	}

	agent := startAgentAt(t, at, web...)
	client := connect(t, 20*time.Second, agent)
	client.makePath(t, "/services/api")
	client.makePath(t, "/locks/a")
	for _, path := range []string{"/locks/a/owner", "/services/api/one:1"} {
		if _, err := client.Create(path, nil, zk.FlagEphemeral, everyone); err != nil {
			t.Fatal(err)
		}
	}
	run("set", "/config/a", "0")
	says, end := startWatch(t, "/config/a", append([]string{"--members", at}, web...)...)
	says("present /config/a 0", "complete /config/a")

	relays[0].signal(t, syscall.SIGKILL)
	run("set", "/config/a", "1")
	says("present /config/a 1")
	if got := run("get", "/config/a"); got != "1" {
		t.Errorf("it is %q", got)
	}
	// From now on there are only members.
	relays[1].signal(t, syscall.SIGKILL)
	if _, err := client.Set("/config/a", []byte("2"), 1); err != nil {
		t.Fatal(err)
	}
	says("present /config/a 2")
	end()

	if client.disconnects() != 0 || client.sessionsLost() != 0 {
		t.Errorf("it cost %d connections and %d sessions", client.disconnects(),
			client.sessionsLost())
	}
	other := connect(t, 10*time.Second, c...)
	for _, path := range []string{"/locks/a/owner", "/services/api/one:1"} {
		if err := other.sees(path, true)(); err != nil {
			t.Error(err)
		}
	}
}
