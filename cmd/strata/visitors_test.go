package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/ports"
)

// ZooKeeper clients read what an agent knew last when it starts without members, and go on when
// these are back.
func TestAgentWithoutMembers(t *testing.T) {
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
	if code, _, stderr := command("", "set", "/config/a", "1", "--members", bind); code != 0 {
		t.Fatal(stderr)
	}
	for _, path := range []string{"/config", "/config/a"} {
		if _, _, err := c.Children(path); err != nil {
			t.Fatal(err)
		}
	}
	for out := ""; !strings.Contains(out, "cache     up to "); { // until it has a copy
		out, _ = ask("status", "--admin", addrs["admin"])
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
		t.Fatalf("without members: %q, %v", value, err)
	}
	t.Logf("read after %v", time.Since(begun))
	if names, _, err := c.Children("/config"); err != nil || len(names) != 1 {
		t.Errorf("the children of the route: %q, %v", names, err)
	}
	// go-zookeeper does not know the code for a lost connection.
	lost := func(err error) bool {
		return err != nil && (strings.Contains(err.Error(), "-4") ||
			errors.Is(err, zk.ErrConnectionClosed))
	}
	if _, err := c.Create("/locks", nil, 0, zk.WorldACL(zk.PermAll)); !lost(err) {
		t.Errorf("a write: %v", err)
	}
	if out, code := ask("status", "--admin", addrs["admin"]); code != 3 ||
		!strings.Contains(out, "agent     of member none\n") ||
		!strings.Contains(out, "cache     up to ") {
		t.Errorf("status: exit %d\n%s", code, out)
	}
	before := c.SessionID()

	startMember(t, "one", data, "--bind", bind)
	if code, _, stderr := command("", "set", "/config/a", "2", "--members", bind); code != 0 {
		t.Fatal(stderr)
	}
	if e := <-changed; e.Err != nil || e.Type != zk.EventNodeDataChanged {
		t.Errorf("its watch tells %+v", e)
	}
	_, err = c.Set("/config/a", []byte("3"), -1)
	// Its connection is about to end. What is asked before the next one fails with ErrNoServer.
	for lost(err) || errors.Is(err, zk.ErrNoServer) {
		_, err = c.Set("/config/a", []byte("3"), -1)
	}
	if value, _, err2 := c.Get("/config/a"); err != nil || err2 != nil || string(value) != "3" ||
		c.SessionID() == before {
		t.Errorf("with a member: %v, %q, %v, session %x after %x", err, value, err2, c.SessionID(),
			before)
	}
}
