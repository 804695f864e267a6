// Locks runs three workers that share one lock. Each sends its fencing token with its writes, so
// that the database can reject a worker that has lost the lock without noticing.
//
//	go run ./examples/locks
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/lock/fence"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "locks:", err)
		os.Exit(1)
	}
}

// shard stands in for the resource that the lock protects, such as a database.
type shard struct {
	mu    sync.Mutex
	owner string // guarded by mu
}

// Put implements fence.Writer.
func (s *shard) Put(_ context.Context, _ string, owner []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.owner = string(owner)
	return nil
}

// Delete implements fence.Writer.
func (s *shard) Delete(ctx context.Context, key string) error { return s.Put(ctx, key, nil) }

func run(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "strata-locks-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()

	// The shard rejects tokens older than the newest one it has seen. The file preserves that token
	// across restarts.
	tokens, err := fence.OpenFile(filepath.Join(dir, "fencing-tokens.json"))
	if err != nil {
		return err
	}
	db := fence.NewKV(fence.NewChecker(tokens), "users/00", new(shard))
	var wg sync.WaitGroup
	failures := make(chan error, 3)
	for _, worker := range []string{"ann", "bob", "cem"} {
		wg.Go(func() { failures <- work(ctx, node, worker, db, out) })
	}
	wg.Wait()
	close(failures)
	for err := range failures {
		if err != nil {
			return err
		}
	}

	// Simulate a worker that resumes after a long pause and writes with an outdated token.
	err = db.Put(ctx, 1, "owner", []byte("stale worker"))
	fmt.Fprintf(out, "a write with token 1: %v\n", err)
	if !errors.Is(err, fence.ErrStaleToken) {
		return errors.New("the shard accepted a stale fencing token")
	}
	return nil
}

func work(
	ctx context.Context, node *coord.Node, worker string, db *fence.KV, out io.Writer,
) (err error) {
	held, err := lock.New(node, "/locks/db/users/shards/00", lock.Identifier(worker)).Acquire(ctx)
	if err != nil {
		return err
	}
	// Release the lock even if ctx is canceled, because other workers are waiting for it.
	defer func() { err = errors.Join(err, held.Release(context.WithoutCancel(ctx))) }()

	fmt.Fprintf(out, "%s holds the lock with token %d\n", worker, held.Token())
	// Under attaches the lock's fencing token to the write, and cancels the write if the lock is
	// lost. The error then describes how it was lost.
	err = db.Under(held).Put(ctx, "owner", []byte(worker))
	if lost, ok := errors.AsType[*lock.LostError](err); ok {
		fmt.Fprintln(out, lost.Story())
	}
	return err
}
