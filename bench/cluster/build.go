package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// WithThree starts three members at port, calls do, and stops the members. It uses the binary named
// by STRATA_BENCH_BINARY, or builds the working tree if that variable is not set.
func WithThree(ctx context.Context, port int, do func(*Cluster) error) (err error) {
	dir, err := os.MkdirTemp("", "strata-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary := os.Getenv("STRATA_BENCH_BINARY")
	if binary == "" {
		binary = filepath.Join(dir, "strata")
		if err := Build(ctx, binary); err != nil {
			return err
		}
	}
	c, err := Start(ctx, Strata(binary), 3, port, filepath.Join(dir, "cluster"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	return do(c)
}

// Build builds the strata command from the working tree and writes the binary to the given path.
func Build(ctx context.Context, to string) error {
	const module = "github.com/strata-coord/strata"
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return fmt.Errorf("locate the Strata source (use \"go -C bench run\"): %w", err)
	}
	cmd := exec.CommandContext(ctx, "go", "-C", strings.TrimSpace(string(root)), "build", "-o", to,
		"./cmd/strata")
	cmd.Stderr = os.Stderr
	return cmd.Run()
}
