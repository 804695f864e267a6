// Embed runs a member inside the application's process, and uses it to write, read and watch a
// znode.
//
//	go run ./examples/embed
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "embed:", err)
		os.Exit(1)
	}
}

// printer is a tiers.Watcher. Notify is called in commit order and must not block.
type printer chan tiers.Event

func (p printer) Notify(e tiers.Event) { p <- e }

func run(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "strata-embed-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	// This member forms a single-member cluster. For three members, set Join to their addresses and
	// BootstrapExpect to 3.
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Ready(ctx); err != nil {
		return err
	}

	// Node.Tier returns the whole tree, and routes each request to a tier by its path prefix.
	tree := node.Tier()
	events := make(printer, 2) // buffers both expected events, so that Notify never blocks
	if err := tree.AddWatch("/hello", tiers.ScopePersistent, events); err != nil {
		return err
	}
	defer tree.Unwatch(events, "", tiers.ScopeAny)

	for _, op := range []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/hello", Data: []byte("world"), ACL: tiers.OpenACL},
		// The write is conditional: it succeeds only if the znode is still at version 0.
		{Kind: tiers.OpSetData, Path: "/hello", Data: []byte("all"), Version: 0},
	} {
		receipt, err := tiers.Do(ctx, tree, tiers.Txn{Ops: []tiers.Op{op}})
		if err != nil {
			return err
		}
		event := <-events // the event is delivered before the write returns
		fmt.Fprintf(out,
			"%v %s committed at zxid %v; watch event: %v\n", op.Kind, op.Path, receipt.Zxid,
			event.Type)
	}

	view, err := tree.Read(ctx, tiers.Query{Path: "/hello", Want: tiers.WantData})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "/hello holds %q at version %d\n", view.Data, view.Stat.Version)
	return nil
}
