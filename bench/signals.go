package main

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// runContext returns a context that is canceled by a termination signal, or when the reader of the
// output exits, so that no server is left running. The caller must call stop.
func runContext() (ctx context.Context, stop func()) {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM,
		syscall.SIGHUP)
	ctx, outputLost := context.WithCancel(ctx)
	// A write to any closed socket raises SIGPIPE too, such as a delay proxy's write to a member
	// that has just been stopped. That must not end the run.
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range pipes {
			if outputBroken() {
				outputLost()
			}
		}
	})
	return ctx, func() {
		signal.Stop(pipes)
		close(pipes)
		wg.Wait()
		outputLost()
		cancel()
	}
}

// outputBroken reports whether standard output or standard error has lost its reader.
func outputBroken() bool {
	fds := []unix.PollFd{{Fd: int32(unix.Stdout)}, {Fd: int32(unix.Stderr)}}
	n, err := unix.Poll(fds, 0) // without requested events, only errors and hang-ups count
	return err == nil && n > 0
}
