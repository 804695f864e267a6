//go:build integration || long

package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/ports"
)

// TestAgentServesDiskCacheUntilMembersReturn restarts an agent while its only member is down.
func TestAgentServesDiskCacheUntilMembersReturn(t *testing.T) {
	t.Parallel()
	bind, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	data, dir := t.TempDir(), t.TempDir()
	m := startMember(t, "one", data, "--bind", bind)
	client := func(addr string) *zk.Conn {
		t.Helper()
		c, _, err := zk.Connect([]string{addr}, 10*time.Second, zk.WithLogInfo(false))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	addrs, stop := startAgent(t, "--members", bind, "--dir", dir)
	c := client(addrs["clients"])
	if code, _, stderr := runWithStdin("", "set", "/config/a", "1", "--members", bind); code != 0 {
		t.Fatal(stderr)
	}
	for _, path := range []string{"/config", "/config/a"} {
		if _, _, err := c.Children(path); err != nil {
			t.Fatal(err)
		}
	}
	for out := ""; !strings.Contains(out, "cache     up to "); { // wait until the agent has cached the route
		out, _ = runCombined("status", "--admin", addrs["admin"])
	}
	c.Close()
	stop()
	m.stop()

	begun := time.Now()
	addrs, stop = startAgent(t, "--members", bind, "--dir", dir)
	defer stop()
	c = client(addrs["clients"])
	defer c.Close()
	value, _, changed, err := c.GetW("/config/a")
	if err != nil || string(value) != "1" {
		t.Fatalf(`GetW() without members = %q, %v, want "1"`, value, err)
	}
	t.Logf("read after %v", time.Since(begun))
	if names, _, err := c.Children("/config"); err != nil || len(names) != 1 {
		t.Errorf("Children() without members = %q, %v, want one child", names, err)
	}
	// go-zookeeper does not know the code for a lost connection.
	lost := func(err error) bool {
		return err != nil && (strings.Contains(err.Error(), "-4") ||
			errors.Is(err, zk.ErrConnectionClosed))
	}
	if _, err := c.Create("/locks", nil, 0, zk.WorldACL(zk.PermAll)); !lost(err) {
		t.Errorf("Create() without members = %v, want a connection loss", err)
	}
	if out, code := runCombined("status", "--admin", addrs["admin"]); code != 3 ||
		!strings.Contains(out, "agent     of member none\n") ||
		!strings.Contains(out, "cache     up to ") {
		t.Errorf("status: exit %d, want 3, no member and a cache:\n%s", code, out)
	}
	before := c.SessionID()

	startMember(t, "one", data, "--bind", bind)
	if code, _, stderr := runWithStdin("", "set", "/config/a", "2", "--members", bind); code != 0 {
		t.Fatal(stderr)
	}
	if e := <-changed; e.Err != nil || e.Type != zk.EventNodeDataChanged {
		t.Errorf("watch event = %+v, want NodeDataChanged", e)
	}
	_, err = c.Set("/config/a", []byte("3"), -1)
	// The agent is about to close the connection. Requests fail with ErrNoServer until the client
	// has reconnected.
	for lost(err) || errors.Is(err, zk.ErrNoServer) {
		_, err = c.Set("/config/a", []byte("3"), -1)
	}
	if value, _, err2 := c.Get("/config/a"); err != nil || err2 != nil || string(value) != "3" ||
		c.SessionID() == before {
		t.Errorf(`Set() = %v, Get() = %q, %v, session %x (was %x), want "3" in a new session`,
			err, value, err2, c.SessionID(), before)
	}
}
