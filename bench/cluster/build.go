package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// WithThree starts three members at port, calls do, and stops the members.
func WithThree(ctx context.Context, port int, do func(*Cluster) error) (err error) {
	dir, err := os.MkdirTemp("", "strata-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary, err := Binary(ctx, dir)
	if err != nil {
		return err
	}
	c, err := Start(ctx, Strata(binary), 3, port, filepath.Join(dir, "cluster"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	return do(c)
}

// Binary returns the strata binary that STRATA_BIN names. If that variable is not set, it builds
// the working tree into dir.
func Binary(ctx context.Context, dir string) (string, error) {
	if os.Getenv(process.BinaryEnv) != "" {
		return process.Binary(dir)
	}
	const module = "github.com/strata-coord/strata"
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return "", fmt.Errorf("locate the Strata source (use bench/run): %w", err)
	}
	return process.Build(strings.TrimSpace(string(root)), filepath.Join(dir, "strata"))
}
