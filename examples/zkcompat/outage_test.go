package main

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/coord/coordtest"
)

func TestClientReconnectsToMemberWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		for _, path := range []string{"/config/limit", "/services/api"} {
			if _, err := c.Node(0).Put(t.Context(), path, nil); err != nil {
				t.Fatal(err)
			}
		}
		listener, err := c.Network(0).Listen(c.Host(0) + ":2181")
		if err != nil {
			t.Fatal(err)
		}
		clients, err := serve(c.Node(0), listener)
		if err != nil {
			t.Fatal(err)
		}
		defer clients.Close(context.Background())

		var socket atomic.Pointer[net.Conn] // the client's latest connection
		dial := func(_, addr string, _ time.Duration) (net.Conn, error) {
			nc, err := c.Network(0).Dial(t.Context(), addr)
			socket.Store(&nc)
			return nc, err
		}
		conn, _, err := zk.Connect([]string{clients.Addr().String()}, 30*time.Second, zk.WithDialer(dial),
			zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			conn.Close()
			<-time.After(5 * time.Second) // the client's goroutines exit in the background
		}()
		if _, _, err := conn.Get("/config/limit"); err != nil {
			t.Fatalf("get with a quorum: %v", err)
		}
		session := conn.SessionID()

		c.Crash(1)
		c.Crash(2)
		<-time.After(10 * time.Second)
		(*socket.Load()).Close()
		<-time.After(5 * time.Second)
		if state, id := conn.State(), conn.SessionID(); state != zk.StateHasSession || id != session {
			t.Fatalf("after a reconnect, the client has %v and session %#x, want session %#x", state, id, session)
		}
		if _, _, err := conn.Get("/config/limit"); err != nil {
			t.Errorf("get without a quorum: %v", err)
		}
		if _, err := conn.Create("/services/api/a", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
			t.Errorf("register without a quorum: %v", err)
		}
	})
}
