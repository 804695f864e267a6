// Trouble loads a server with five inefficient access patterns, alongside well-behaved clients, and
// prints the latency of the well-behaved clients every few seconds. Use it to practice finding and
// throttling noisy clients:
//
//	./strata serve
//	go run ./examples/trouble
//	./strata top
//
// See docs/traffic.md for a walkthrough. The example deletes its znodes when it is interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

func main() {
	servers := flag.String("servers", "127.0.0.1:2181", "comma-separated server addresses")
	reveal := flag.Bool("tell", false, "reveal each noisy client's request rate and access pattern")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	p := plan{
		servers: strings.Split(*servers, ","), reveal: *reveal,
		quiet: 50, every: 500 * time.Millisecond, report: 5 * time.Second,
	}
	if err := run(ctx, &p, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "trouble:", err)
		os.Exit(1)
	}
}

// plan configures the generated load.
type plan struct {
	servers []string
	reveal  bool
	quiet   int           // number of well-behaved clients
	every   time.Duration // mean interval between each such client's requests
	report  time.Duration // interval between reports
}

// run generates load until ctx is canceled.
func run(ctx context.Context, p *plan, out io.Writer) (err error) {
	tidy, err := prepare(ctx, p.servers)
	if err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	defer func() { err = errors.Join(err, tidy()) }()

	var work sync.WaitGroup
	ctx, stop := context.WithCancel(ctx)
	defer work.Wait()
	defer stop()
	crowd, err := startQuiet(ctx, &work, p)
	if err != nil {
		return err
	}
	logf(out, "measuring a baseline with %d well-behaved clients", p.quiet)
	if !pause(ctx, p.report) {
		return nil
	}
	logf(out, "well-behaved clients: %s", crowd.summarize())
	logf(out, "five noisy clients have started: find them with \"strata top\"")
	all := startNoisyClients(ctx, &work, p.servers)
	for pause(ctx, p.report) {
		logf(out, "well-behaved clients: %s", crowd.summarize())
		for _, c := range all {
			if p.reveal {
				logf(out, "    %-14s %8.0f requests/s: %s", c.name,
					float64(c.completed.Swap(0))/p.report.Seconds(), c.pattern)
			}
		}
	}
	return nil
}

func logf(out io.Writer, format string, args ...any) {
	fmt.Fprintf(out, time.Now().Format(time.TimeOnly)+"  "+format+"\n", args...)
}

// pause sleeps for d. It returns false if ctx is canceled first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
