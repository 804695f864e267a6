// Turns embeds a member that serves ZooKeeper clients, and contends for locks with them. It reads
// commands from stdin, in the protocol of the other drivers of e2e/turns.py.
//
//	go run ./e2e/turns [curator] [ADDRESS,ADDRESS...]
//
// It joins the members at the given addresses, or else forms its own cluster.
//
// It first prints "clients HOST:PORT". "take NAME KIND" prints "held NAME" once the lock is
// granted, and "free NAME" prints "freed NAME". "work KIND TURNS GUARD" acquires the lock TURNS
// times, detects overlapping holders by locking the file GUARD, and prints "worked OVERLAPS". A
// lost lock prints "lost NAME: CAUSE". KIND is mutex, rlock, wlock, semaphore:WEIGHT, election:DATA
// or latch:DATA.
//
// For the other recipes, "leader" prints "leader DATA"; "barrier up", "barrier down" and "barrier
// wait" are echoed on completion; "enter NAME COUNT" prints "entered NAME"; "leave NAME" prints
// "left NAME"; "add COUNTER TIMES" prints "added TIMES"; and "get COUNTER" prints "value N".
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/zkcompat"
)

func main() {
	if err := run(os.Stdin, os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "turns:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer, args []string) (err error) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	dir, err := os.MkdirTemp("", "strata-turns-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cfg := coord.Config{Name: "turns", Dir: dir, Bind: "127.0.0.1:0"}
	var opts []lock.Option
	for _, arg := range args {
		if arg == "curator" {
			opts = append(opts, lock.CuratorNames())
		} else {
			cfg.Join, cfg.Role = strings.Split(arg, ","), coord.Replica
		}
	}
	node, err := coord.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Ready(ctx); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	clients, err := zkcompat.Listen(zkcompat.Config{Listen: listener, Tier: node.Tier(),
		Sessions: node.Sessions(), Ready: node.ReadyErr})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, clients.Close(context.WithoutCancel(ctx))) }()

	d := &driver{node: node, out: out, opts: opts, held: make(map[string]*lock.Held)}
	defer d.work.Wait()
	defer d.freeAll()
	defer stop() // runs first, to cancel the waiting commands
	d.respond("clients %v", clients.Addr())
	for lines := bufio.NewScanner(in); lines.Scan(); {
		d.do(ctx, strings.Fields(lines.Text()))
	}
	return nil
}

// driver executes each command in its own goroutine.
type driver struct {
	node *coord.Node
	opts []lock.Option
	work sync.WaitGroup

	mu   sync.Mutex
	out  io.Writer             // guarded by mu
	held map[string]*lock.Held // guarded by mu

	participants participants
}

func (d *driver) respond(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, format+"\n", args...)
}

func (d *driver) do(ctx context.Context, words []string) {
	d.work.Go(func() {
		var err error
		switch {
		case len(words) == 3 && words[0] == "take":
			err = d.take(ctx, words[1], words[2])
		case len(words) == 2 && words[0] == "free":
			err = d.free(ctx, words[1])
		case len(words) == 4 && words[0] == "work":
			err = d.turns(ctx, words[1], words[2], words[3])
		default:
			err = d.recipe(ctx, words)
		}
		if err != nil {
			d.respond("failed %q: %v", words, err)
		}
	})
}

func (d *driver) acquire(ctx context.Context, kind string) (*lock.Held, error) {
	kind, weight, _ := strings.Cut(kind, ":")
	switch kind {
	case "election":
		leading, err := lock.NewElection(d.node, "/turns/election", d.opts...).Campaign(ctx,
			[]byte(weight))
		if err != nil {
			return nil, err
		}
		return leading.Held, nil
	case "latch":
		leading, err := lock.NewElection(d.node, "/turns/latch", lock.LatchNames()).Campaign(ctx,
			[]byte(weight))
		if err != nil {
			return nil, err
		}
		return leading.Held, nil
	case "mutex":
		return lock.New(d.node, "/turns/mutex", d.opts...).Acquire(ctx)
	case "rlock":
		return lock.NewRW(d.node, "/turns/rw", d.opts...).RLock(ctx)
	case "wlock":
		return lock.NewRW(d.node, "/turns/rw", d.opts...).Lock(ctx)
	case "semaphore":
		n, err := strconv.Atoi(weight)
		if err != nil {
			return nil, err
		}
		return lock.NewSemaphore(d.node, "/turns/semaphore", 3, d.opts...).Acquire(ctx, n)
	}
	return nil, fmt.Errorf("unknown lock kind %q", kind)
}

func (d *driver) take(ctx context.Context, name, kind string) error {
	held, err := d.acquire(ctx, kind)
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.held[name] = held
	d.mu.Unlock()
	d.respond("held %s", name)
	<-held.Context().Done()
	if lost := held.State().Lost; lost != nil {
		d.respond("lost %s: %v", name, lost.Reason)
	}
	return nil
}

func (d *driver) free(ctx context.Context, name string) error {
	d.mu.Lock()
	held := d.held[name]
	delete(d.held, name)
	d.mu.Unlock()
	if held == nil {
		return errors.New("not held")
	}
	if err := held.Release(ctx); err != nil {
		return err
	}
	d.respond("freed %s", name)
	return nil
}

// freeAll releases all held locks.
func (d *driver) freeAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, held := range d.held {
		if err := held.Release(context.Background()); err != nil {
			fmt.Fprintf(d.out, "failed to free %s: %v\n", name, err)
		}
	}
}

func (d *driver) turns(ctx context.Context, kind, turns, guard string) error {
	n, err := strconv.Atoi(turns)
	if err != nil {
		return err
	}
	overlaps := 0
	for range n {
		held, err := d.acquire(ctx, kind)
		if err != nil {
			return err
		}
		exclusive, err := probeGuardFile(guard, kind == "rlock")
		if err != nil {
			return err
		}
		if !exclusive {
			overlaps++
		}
		if err := held.Release(ctx); err != nil {
			return err
		}
	}
	d.respond("worked %d", overlaps)
	return nil
}

// probeGuardFile briefly locks the file, and reports whether there was no conflicting holder.
func probeGuardFile(path string, shared bool) (exclusive bool, err error) {
	guard := flock.New(path)
	defer func() { err = errors.Join(err, guard.Close()) }()
	if shared {
		return guard.TryRLock()
	}
	return guard.TryLock()
}
