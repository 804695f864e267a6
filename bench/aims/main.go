package aims

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// Main implements the main function of a benchmark program. It parses the flags and calls measure,
// which writes its results to w. If quick is set, measure should run only a short smoke test.
func Main(name string, measure func(ctx context.Context, quick bool, w io.Writer) error) {
	quick := flag.Bool("quick", false, "run a short smoke test")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := measure(ctx, *quick, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}
