package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
)

// hostVariable is set in the environment of the child processes that simulate hosts.
const hostVariable = "STRATA_EXAMPLE_HOST"

const service = "/services/fleet"

// host is the configuration of a simulated host. The child process reads it from stdin.
type host struct {
	Name  string   // also used as the zone, so that voters are spread across hosts
	Dir   string   // parent of the instances' data directories
	Binds []string // one bind address per instance
	Join  []string // seed addresses, identical for all instances
}

// open starts one instance with an automatically assigned role. An application needs no other code
// to form and maintain its cluster.
func (h *host) open(ctx context.Context, i int) (*coord.Node, error) {
	return coord.Open(ctx, coord.Config{
		Role: coord.Auto, Join: h.Join, Zone: h.Name,
		Dir: filepath.Join(h.Dir, fmt.Sprint(i)), Bind: h.Binds[i],
		Logger: slog.New(slog.DiscardHandler),
	})
}

// runHost runs all instances of a host until stdin is closed. It prints the address of each
// instance that becomes ready.
func runHost(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var h host
	orders := json.NewDecoder(in)
	if err := orders.Decode(&h); err != nil {
		return err
	}
	var mu sync.Mutex
	var errs []error
	var work sync.WaitGroup
	for i := range h.Binds {
		work.Go(func() {
			err := h.serve(ctx, i, func(addr string) {
				mu.Lock()
				defer mu.Unlock()
				fmt.Fprintln(out, addr)
			})
			if err != nil && ctx.Err() == nil {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
				cancel()
			}
		})
	}
	go func() { // stop the instances when the parent process closes stdin
		_ = orders.Decode(new(struct{}))
		cancel()
	}()
	work.Wait()
	return errors.Join(errs...)
}

// serve runs one instance and registers it for service discovery.
func (h *host) serve(ctx context.Context, i int, ready func(addr string)) error {
	node, err := h.open(ctx, i)
	if err != nil {
		return err
	}
	defer node.Close() // hands this instance's vote over, if it has one
	if err := node.Ready(ctx); err != nil {
		return err
	}
	at := node.Addr().String()
	registration, err := discovery.Register(ctx, node, service,
		discovery.Instance{Addr: at, Zone: h.Name})
	if err != nil {
		return err
	}
	defer registration.Close()
	ready(at)
	<-ctx.Done()
	return nil
}
