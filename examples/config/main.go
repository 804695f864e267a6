// Config demonstrates dynamic configuration. It binds a znode to a typed value, updates it
// concurrently without losing writes, survives a malformed value, and shows a bad release being
// rolled back automatically after it reaches 1% of the hosts.
//
//	go run ./examples/config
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
	"github.com/strata-coord/strata/coord/config"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "config:", err)
		os.Exit(1)
	}
}

// Features holds the settings that operators can change at run time.
type Features struct {
	NewCheckout bool `yaml:"new_checkout"`
	Limit       int  `yaml:"limit"`
}

func run(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "strata-config-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0",
		AutoUpgrade: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()

	const path = "/config/features"
	features, err := config.Bind(ctx, node, path, config.YAML,
		config.WithDefault(Features{Limit: 100}))
	if err != nil {
		return err
	}
	defer features.Close()
	fmt.Fprintf(out, "default value: %+v\n", features.Load())

	if err := features.Set(ctx, Features{NewCheckout: true, Limit: 500}); err != nil {
		return err
	}
	fmt.Fprintf(out, "after Set: %+v\n", features.Load())

	if err := incrementConcurrently(ctx, node, path); err != nil {
		return err
	}
	for features.Load().Limit < 520 {
		if err := waitForChange(ctx, features); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "after 10 updates by each of two clients: %+v\n", features.Load())

	// Write a malformed value, which leaves the last valid one in effect, and then correct it.
	for _, text := range []string{"limit: many", "limit: 600"} {
		valid := features.Err() == nil
		if _, err := node.Put(ctx, path, []byte(text)); err != nil {
			return err
		}
		for valid == (features.Err() == nil) {
			if err := waitForChange(ctx, features); err != nil {
				return err
			}
		}
		fmt.Fprintf(out, "after %q: %+v\n", text, features.Load())
		if err := features.Err(); err != nil {
			fmt.Fprintln(out, "  rejected:", err)
		}
	}
	features.Close()
	return breakOnePercent(ctx, node, out)
}

// incrementConcurrently runs two clients that each increment the limit ten times.
func incrementConcurrently(ctx context.Context, node *coord.Node, path string) error {
	errs := make(chan error, 2)
	for range cap(errs) {
		go func() { errs <- increment(ctx, node, path) }()
	}
	return errors.Join(<-errs, <-errs)
}

// increment adds one to the limit ten times. Update retries if another client writes first.
func increment(ctx context.Context, node *coord.Node, path string) error {
	features, err := config.Bind[Features](ctx, node, path, config.YAML)
	if err != nil {
		return err
	}
	defer features.Close()
	for range 10 {
		raise := func(f *Features) error { f.Limit++; return nil }
		if err := features.Update(ctx, raise); err != nil {
			return err
		}
	}
	return nil
}

// waitForChange blocks until features changes or ctx is canceled.
func waitForChange(ctx context.Context, features *config.Value[Features]) error {
	select {
	case <-features.Changed():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
