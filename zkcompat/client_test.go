package zkcompat_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/tiers"
)

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// connectGoClient connects a go-zookeeper client and waits until it has a session.
func (ts *testServer) connectGoClient(dial zk.Dialer) (*zk.Conn, <-chan zk.Event) {
	ts.t.Helper()
	conn, events, err := zk.Connect([]string{ts.server.Addr().String()}, 10*time.Second,
		zk.WithLogger(discardLogger{}), zk.WithDialer(dial))
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(conn.Close)
	ts.awaitState(events, zk.StateHasSession)
	return conn, events
}

func (ts *testServer) awaitState(events <-chan zk.Event, want zk.State) {
	ts.t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case e := <-events:
			if e.State == want {
				return
			}
		case <-timeout:
			ts.t.Fatalf("timed out waiting for client state %v", want)
		}
	}
}

func (ts *testServer) awaitEvent(events <-chan zk.Event, kind zk.EventType, path string) {
	ts.t.Helper()
	select {
	case e := <-events:
		if e.Type != kind || e.Path != path {
			ts.t.Fatalf("event = %+v, want %v of %s", e, kind, path)
		}
	case <-time.After(testTimeout):
		ts.t.Fatalf("timed out waiting for %v of %s", kind, path)
	}
}

func TestGoClientPerformsBasicOperations(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	conn, _ := ts.connectGoClient(net.DialTimeout)
	acl := zk.WorldACL(zk.PermAll)
	if err := conn.AddAuth("digest", []byte("bob:pw")); err != nil {
		t.Fatal(err)
	}
	_, _, watch, err := conn.ExistsW("/a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Create("/a", []byte("1"), 0, acl); err != nil {
		t.Fatal(err)
	}
	ts.awaitEvent(watch, zk.EventNodeCreated, "/a")
	if p, err := conn.CreateContainer("/a/container", nil, zk.FlagContainer, acl); err != nil ||
		p != "/a/container" {
		t.Errorf("CreateContainer() = %q, %v; want /a/container", p, err)
	}
	if p, err := conn.CreateTTL("/a/ttl", nil, zk.FlagTTL, acl, time.Second); err != nil || p != "/a/ttl" {
		t.Errorf("CreateTTL() = %q, %v; want /a/ttl", p, err)
	}
	if p, err := conn.CreateProtectedEphemeralSequential("/a/lock-", nil, acl); err != nil ||
		p[len(p)-10:] != "0000000002" {
		t.Errorf("CreateProtectedEphemeralSequential() = %q, %v; want sequence number 2", p, err)
	}
	rs, err := conn.Multi(&zk.CreateRequest{Path: "/m", Acl: acl},
		&zk.SetDataRequest{Path: "/a", Data: []byte("2"), Version: 0},
		&zk.CheckVersionRequest{Path: "/a", Version: 1})
	if err != nil || len(rs) != 3 || rs[0].String != "/m" || rs[1].Stat.Version != 1 {
		t.Errorf("Multi() = %+v, %v; want three results, with path /m and version 1", rs, err)
	}
	rs, err = conn.Multi(&zk.DeleteRequest{Path: "/m", Version: -1},
		&zk.CheckVersionRequest{Path: "/a", Version: 7})
	if !errors.Is(err, zk.ErrBadVersion) || len(rs) != 2 || !errors.Is(rs[1].Error, zk.ErrBadVersion) {
		t.Errorf("Multi() = %+v, %v; want ErrBadVersion for the second operation", rs, err)
	}
	data, stat, err := conn.Get("/a")
	if err != nil || string(data) != "2" || stat.Version != 1 || stat.NumChildren != 3 {
		t.Errorf("Get(/a) = %q, %+v, %v; want \"2\" at version 1 with 3 children", data, stat, err)
	}
	if _, err := conn.Sync("/a"); err != nil {
		t.Error(err)
	}
	if _, err := conn.SetACL("/a", zk.AuthACL(zk.PermAll), 0); err != nil {
		t.Error(err)
	}
	if got, _, err := conn.GetACL("/a"); err != nil || len(got) != 1 ||
		got[0].ID != "bob:ikIaKsbtGweaHnb/jKn7OHqbunM=" {
		t.Errorf("GetACL(/a) = %+v, %v; want only bob's digest", got, err)
	}
}

// After a broken connection, the client still has its session, ephemerals and watches.
func TestGoClientKeepsSessionStateAcrossReconnect(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	var dialMu sync.Mutex
	conns := make(chan net.Conn, 10)
	conn, events := ts.connectGoClient(func(network, addr string, timeout time.Duration) (net.Conn, error) {
		dialMu.Lock()
		defer dialMu.Unlock()
		nc, err := net.DialTimeout(network, addr, timeout)
		if err == nil {
			conns <- nc
		}
		return nc, err
	})
	id := conn.SessionID()
	acl := zk.WorldACL(zk.PermAll)
	for _, p := range []string{"/e", "/same", "/changed"} {
		if _, err := conn.Create(p, nil, zk.FlagEphemeral, acl); err != nil {
			t.Fatal(err)
		}
	}
	watches := map[string]<-chan zk.Event{}
	for _, p := range []string{"/same", "/changed"} {
		_, _, watch, err := conn.GetW(p)
		if err != nil {
			t.Fatal(err)
		}
		watches[p] = watch
	}
	dialMu.Lock() // block the reconnect until the client has missed a change
	broken := <-conns
	broken.Close()
	if _, err := tiers.Do(t.Context(), ts.tier,
		tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: "/changed", Version: -1}}}); err != nil {
		t.Fatal(err)
	}
	dialMu.Unlock()
	ts.awaitState(events, zk.StateDisconnected)
	ts.awaitState(events, zk.StateHasSession)
	if conn.SessionID() != id {
		t.Errorf("session after the reconnect = %x, want %x", conn.SessionID(), id)
	}
	ts.awaitEvent(watches["/changed"], zk.EventNodeDataChanged, "/changed")
	if _, err := conn.Set("/same", nil, -1); err != nil {
		t.Fatal(err)
	}
	ts.awaitEvent(watches["/same"], zk.EventNodeDataChanged, "/same")
	if ok, _, err := conn.Exists("/e"); err != nil || !ok {
		t.Errorf("Exists(/e) = %v, %v; want the ephemeral to survive", ok, err)
	}
}

// The library's lock recipe uses ephemeral sequential znodes, and watches on predecessors.
func TestGoClientLockIsExclusive(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	var holders, maxHolders, acquisitions int
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range 5 {
		conn, _ := ts.connectGoClient(net.DialTimeout)
		wg.Go(func() {
			for range 5 {
				l := zk.NewLock(conn, "/locks/x", zk.WorldACL(zk.PermAll))
				if err := l.Lock(); err != nil {
					t.Error(fmt.Errorf("contender %d: %w", i, err))
					return
				}
				mu.Lock()
				holders++
				acquisitions++
				maxHolders = max(maxHolders, holders)
				mu.Unlock()
				mu.Lock()
				holders--
				mu.Unlock()
				if err := l.Unlock(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if maxHolders != 1 || acquisitions != 25 {
		t.Errorf("got %d concurrent holders and %d acquisitions, want 1 and 25", maxHolders, acquisitions)
	}
}
