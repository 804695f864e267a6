//go:build integration || long

package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

func TestOneMemberServesBasicWorkloads(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	t.Run("discovery", func(t *testing.T) { testDiscovery(t, m) })
	t.Run("configuration", func(t *testing.T) { testConfiguration(t, m) })
	t.Run("lock", func(t *testing.T) { testLockContention(t, 6, 3, func() {}, m) })
}

func TestServePrintsRoutesThenReadyLine(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	lines := strings.Split(strings.TrimSpace(m.Stdout.String()), "\n")
	for i, prefix := range []string{"PREFIX", "/ ", "/config ", "/configs ", "/locks ",
		"/services ", "ready"} {
		if i >= len(lines) || !strings.HasPrefix(lines[i], prefix) {
			t.Fatalf("line %d does not begin with %q:\n%s", i, prefix, m.Stdout.String())
		}
	}
	if len(lines) != 7 {
		t.Errorf("stdout has %d lines, want 7:\n%s", len(lines), m.Stdout.String())
	}
}

func TestAdminListenerReportsStatusAndMetrics(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		if _, err := m.Get(path); err != nil {
			t.Error(err)
		}
	}
	c := connect(t, 4*time.Second, m)
	if _, _, _, err := c.ExistsW("/nothing"); err != nil {
		t.Fatal(err)
	}
	until(t, "status and metrics count the client", func() error {
		s, err := m.Status()
		if err != nil {
			return err
		}
		scrape, err := m.Get("/metrics")
		if err != nil {
			return err
		}
		if s.Member != "one" || s.Role != "voter" || s.RaftState != "leader" || s.Leader != "one" ||
			s.Term == 0 || s.CommitIndex == 0 ||
			s.Applied == 0 || len(s.Members) != 1 || len(s.Routes) != 5 || s.Connections != 1 ||
			s.Sessions < 1 || s.Watches < 1 ||
			!strings.Contains(scrape, "strata_connections 1\n") ||
			!strings.Contains(scrape, "strata_ready 1\n") {
			return fmt.Errorf("want a lone leader with one client, got status %+v and metrics:\n%s",
				s, scrape)
		}
		return nil
	})
}

func TestRestartKeepsData(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		c := connect(t, 4*time.Second, m)
		path := "/kept-" + sig.String()
		c.makePath(t, path)
		if _, err := c.Set(path, []byte("value"), 0); err != nil {
			t.Fatal(err)
		}
		c.kill()
		if code := m.signal(t, sig); sig == syscall.SIGTERM && code != 0 {
			t.Errorf("exit code = %d after %v, want 0", code, sig)
		}
		m.StartForTest(t)
		m.waitReady(t)
		data, stat, err := connect(t, 4*time.Second, m).Get(path)
		if err != nil || string(data) != "value" || stat.Version != 1 {
			t.Errorf("Get after %v and a restart = %q, %+v, %v; want the value at version 1", sig,
				data, stat, err)
		}
	}
}

func TestGracefulStopKeepsSessions(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.leader(t)
	rest := c.without(leader)
	owner := connect(t, 10*time.Second, leader, rest[0], rest[1])
	const path = "/held"
	if _, err := owner.Create(path, nil, zk.FlagEphemeral, openACL); err != nil {
		t.Fatal(err)
	}
	reader := connect(t, 4*time.Second, rest[1])
	if code := leader.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0", code)
	}
	rest.leader(t)
	until(t, "the client fails over",
		func() error { _, err := owner.Set(path, []byte("on"), -1); return err })
	if owner.sessionsLost() != 0 {
		t.Error("the client lost its session, want it to survive the stop")
	}
	data, stat, err := reader.Get(path)
	if err != nil || !bytes.Equal(data, []byte("on")) || stat.EphemeralOwner != owner.SessionID() {
		t.Errorf("Get() = %q, %+v, %v; want the owner's ephemeral with its new data", data, stat, err)
	}
}

func TestSIGINTStopsGracefully(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	if code := m.signal(t, syscall.SIGINT); code != 0 {
		t.Errorf("exit code = %d, want 0", code)
	}
}

func TestServeRunsWithoutClientAndAdminListeners(t *testing.T) {
	t.Parallel()
	m := startOne(t, "--zk-listen", "", "--admin-listen", "")
	if m.ZK != "" || m.Admin != "" {
		t.Errorf("client address = %q, admin address = %q; want neither", m.ZK, m.Admin)
	}
	if code := m.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0", code)
	}
}
