// Server embeds a member with all listeners. The strata commands, any ZooKeeper client and the
// console at http://127.0.0.1:8080 work against it.
//
//	go run ./examples/server
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "server:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	bind := flag.String("bind", "127.0.0.1:7400", "address for members and agents")
	cfg := server.Config{Logger: slog.Default()}
	flag.StringVar(&cfg.ZKListen, "zk", "127.0.0.1:2181", "address for ZooKeeper clients")
	flag.StringVar(&cfg.AdminListen, "admin", "127.0.0.1:8080", "address of the admin API")
	flag.StringVar(&cfg.DNSListen, "dns", "127.0.0.1:8600", "address for DNS")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "strata-data", Bind: *bind})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	srv, err := server.Start(ctx, node, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, srv.Close()) }()
	select {
	case <-ctx.Done():
		return nil
	case <-srv.Done():
		return srv.Err()
	}
}
