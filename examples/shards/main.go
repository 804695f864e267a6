// Shards runs a sharded counter service on three instances, and replaces each of them while clients
// send increments. No request fails, and every increment is applied exactly once.
//
//	go run ./examples/shards
//
// For brevity, everything runs in one process and shares a single-member cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

const group = "/locks/counters"

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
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

	store, zones := new(storage), []string{"a", "b", "c"}
	servers := make(map[string]*server)
	for _, zone := range zones {
		s, err := startServer(ctx, node, store, zone+"-v1", zone)
		if err != nil {
			return err
		}
		defer s.close()
		servers[zone] = s
	}
	router, err := shard.Follow(ctx, node, group)
	if err != nil {
		return err
	}
	defer router.Close()

	base := new(http.Transport)
	defer base.CloseIdleConnections()
	client := &http.Client{Transport: &shard.Transport{Router: router, Key: keyOf, Base: base}}
	var sent atomic.Int64
	var finished atomic.Bool
	var clients errgroup.Group
	stopClients := func() error {
		finished.Store(true)
		return clients.Wait()
	}
	defer func() { _ = stopClients() }() // an earlier error takes precedence
	firstResponse := make(chan struct{})
	for range 4 {
		clients.Go(func() error {
			for ; !finished.Load(); time.Sleep(2 * time.Millisecond) {
				n := sent.Add(1)
				err := increment(ctx, client, fmt.Sprint("user-", n%1000))
				if n == 1 {
					close(firstResponse)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	<-firstResponse

	for _, zone := range zones {
		s, err := startServer(ctx, node, store, zone+"-v2", zone)
		if err != nil {
			return err
		}
		defer s.close()
		if err := servers[zone].shutdown(ctx); err != nil {
			return err
		}
		fmt.Fprintf(out, "replaced %s-v1 with %s-v2 after %d requests\n", zone, zone, sent.Load())
	}
	if err := stopClients(); err != nil {
		return err
	}
	if total := store.total(); total != sent.Load() {
		return fmt.Errorf("sent %d increments, but %d were applied", sent.Load(), total)
	}
	fmt.Fprintf(out, "%d requests, none failed, each applied once\n", sent.Load())
	return nil
}

// keyOf returns the shard key of a request. Clients and servers must use the same function.
func keyOf(r *http.Request) string { return r.URL.Query().Get("user") }

func increment(ctx context.Context, client *http.Client, user string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://counters/?user="+user, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New("increment failed: " + response.Status)
	}
	return nil
}
