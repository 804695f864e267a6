// Shards runs a replicated in-memory key-value store on three instances, and replaces each of them
// while a client writes. It then reads back every acknowledged write.
//
//	go run ./examples/shards
//
// Strata places the shards and chooses their primaries. The store replicates the data:
//
//   - replica.go holds a copy of a shard, and rejects the messages of previous primaries.
//   - insync.go records which replicas have all acknowledged writes.
//   - primary.go takes over from one of those replicas, and sends each write to all of them.
//
// A write is acknowledged once at least two replicas have it. It survives outages, partitions and
// crashes as long as one in-sync replica does. If none does, the shard stays unavailable instead of
// serving old data; deleting its in-sync znode restarts it empty.
//
// For brevity, everything runs in one process and shares a single-member cluster. The tests run the
// store on a simulated cluster with faults.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "shards:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "strata-shards-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover temporary directory is harmless
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0",
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer node.Close()

	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	start := func(name, zone string) (*server, error) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		return startServer(ctx, node, listener, transport, shard.Config{Name: name, Zone: zone})
	}
	zones, servers := []string{"a", "b", "c"}, make(map[string]*server)
	for _, zone := range zones {
		if servers[zone], err = start(zone+"-v1", zone); err != nil {
			return err
		}
		defer servers[zone].close()
	}
	router, err := shard.Follow(ctx, node, group)
	if err != nil {
		return err
	}
	defer router.Close()
	store := newClient(router, transport)

	var acknowledged []string
	var writer sync.WaitGroup
	writing, stopWriting := context.WithCancel(ctx)
	defer writer.Wait()
	defer stopWriting()
	writer.Go(func() {
		for i := 0; sleep(writing, 5*time.Millisecond); i++ {
			if key := fmt.Sprint("user-", i); store.put(writing, key, "value of "+key) == nil {
				acknowledged = append(acknowledged, key)
			}
		}
	})

	for _, zone := range zones {
		s, err := start(zone+"-v2", zone)
		if err != nil {
			return err
		}
		defer s.close()
		if err := servers[zone].shutdown(ctx); err != nil {
			return err
		}
		fmt.Fprintf(out, "replaced %s-v1 with %s-v2\n", zone, zone)
	}
	stopWriting()
	writer.Wait()

	for _, key := range acknowledged {
		if value, err := store.get(ctx, key); err != nil {
			return fmt.Errorf("read %s: %w", key, err)
		} else if value != "value of "+key {
			return fmt.Errorf("read %s: unexpected value %q", key, value)
		}
	}
	fmt.Fprintf(out, "%d acknowledged writes, none lost\n", len(acknowledged))
	return nil
}
