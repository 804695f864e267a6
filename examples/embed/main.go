// Embed runs three instances of a service, each with a member inside its process. It stops all of
// them, and shows that one instance starts and serves with its configuration, without a quorum.
//
//	go run ./examples/embed
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/strata-coord/strata/coord"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "embed:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "strata-embed-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	cfg, err := configureAndStop(ctx, dir)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "three instances have stored the greeting and stopped; only %s restarts\n", cfg.Name)

	s, err := startService(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	response := httptest.NewRecorder()
	s.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
	fmt.Fprintf(out, "quorum lost: %t\n", s.node.QuorumLost())
	fmt.Fprintf(out, "GET /: %s", response.Body)
	fmt.Fprintln(out, "status:", s.settings.Err())
	return nil
}

// configureAndStop starts the members of three instances, changes their greeting, and stops them.
// It returns the configuration of the last instance.
func configureAndStop(ctx context.Context, dir string) (cfg coord.Config, err error) {
	var nodes []*coord.Node
	defer func() {
		for _, node := range nodes {
			err = errors.Join(err, node.Close())
		}
	}()
	// A deployment binds fixed ports, and lists all three addresses on every member.
	var join []string
	for _, name := range []string{"one", "two", "three"} {
		cfg = coord.Config{
			Name: name, Dir: filepath.Join(dir, name), Bind: "127.0.0.1:0", Join: join,
			BootstrapExpect: 3,
		}
		node, err := coord.Open(ctx, cfg)
		if err != nil {
			return cfg, err
		}
		nodes = append(nodes, node)
		join = append(join, node.Addr().String())
	}
	_, err = nodes[2].Put(ctx, settingsPath, []byte(`{"greeting": "good morning"}`))
	return cfg, err
}
