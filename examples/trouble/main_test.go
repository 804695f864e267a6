//go:build integration || long

package main

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/zkcompat"
)

// serve starts a member for the test.
func serve(t *testing.T) (address string) {
	t.Helper()
	node, err := coord.Open(t.Context(), coord.Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	if err := node.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	clients, err := zkcompat.Listen(zkcompat.Config{
		Listen: listener, Tier: node.Tier(), Sessions: node.Sessions(), Ready: node.ReadyErr,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { clients.Close(context.Background()) })
	return clients.Addr().String()
}

func TestRunStartsAllFiveClientsAndCleansUp(t *testing.T) {
	t.Parallel()
	server := serve(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	in, out := io.Pipe()
	var text strings.Builder
	var reading sync.WaitGroup
	reading.Go(func() {
		// Stop once each client has reported a completed request.
		lines, succeeded := make([]byte, 64<<10), make(map[string]bool)
		for {
			n, err := in.Read(lines)
			if err != nil {
				return
			}
			text.Write(lines[:n])
			for line := range strings.Lines(string(lines[:n])) {
				if f := strings.Fields(line); len(f) > 2 && f[2] != "0" {
					succeeded[f[1]] = true
				}
			}
			if succeeded["price-list"] && succeeded["dashboard"] && succeeded["health-probe"] &&
				succeeded["sync-job"] && succeeded["exporter"] {
				stop()
			}
		}
	})
	p := plan{
		servers: []string{server}, reveal: true,
		quiet: 2, every: 10 * time.Millisecond, report: 100 * time.Millisecond,
	}
	err := run(ctx, &p, out)
	out.Close()
	reading.Wait()
	if err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, &text)
	}
	conn, err := connect(t.Context(), p.servers, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, _, err := conn.Get(root); err != zk.ErrNoNode {
		t.Errorf("Get(%s) after run = %v, want ErrNoNode:\n%s", root, err, &text)
	}
}
