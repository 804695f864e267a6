// Owntier mounts a custom tier at /files, next to the built-in tiers, and serves all of them to
// ZooKeeper clients. The custom tier, in store.go, keeps each znode in a file.
//
//	go run ./examples/owntier -dir data -listen 127.0.0.1:2181
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/simple"
)

func main() {
	dir := flag.String("dir", "owntier-data", "data directory for the member and the custom tier")
	listen := flag.String("listen", "127.0.0.1:2181", "address for ZooKeeper clients")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout, *dir, *listen); err != nil {
		fmt.Fprintln(os.Stderr, "owntier:", err)
		os.Exit(1)
	}
}

// run serves ZooKeeper clients until ctx is canceled.
func run(ctx context.Context, out io.Writer, dir, listen string) (err error) {
	files := fileStore(filepath.Join(dir, "files"))
	if err := os.MkdirAll(string(files), 0o700); err != nil {
		return err
	}
	own, err := simple.New("files", "/files", files)
	if err != nil {
		return err
	}
	node, err := coord.Open(ctx, coord.Config{
		Name: "one", Dir: filepath.Join(dir, "member"), Bind: "127.0.0.1:0",
		Tiers:  map[string]tiers.Tier{"files": own},
		Routes: append(coord.DefaultRoutes(), coord.Route{Prefix: "/files", Tier: "files"}),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Ready(ctx); err != nil {
		return err
	}

	// The application writes to the custom tier through the same API as to a built-in one.
	hello := tiers.Op{
		Kind: tiers.OpCreate, Path: "/files/hello", Data: []byte("from Go"), ACL: tiers.OpenACL,
	}
	_, err = tiers.Do(ctx, node.Tier(), tiers.Txn{Ops: []tiers.Op{hello}})
	if err != nil && !errors.Is(err, tiers.ErrNodeExists) {
		return err
	}

	srv, err := server.Start(ctx, node, server.Config{ZKListen: listen})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, srv.Close()) }()
	fmt.Fprintf(out, "serving clients at %v\n", srv.Addrs().ZK)
	<-ctx.Done()
	return nil
}
