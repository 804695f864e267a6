package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/strata-coord/strata/internal/testkit/replay/overlay"
)

// builder compiles test binaries with the deterministic runtime.
type builder struct {
	checkout string
	dir      string // holds the overlay and the binaries
	goroot   string
	binaries map[string]string // by package
}

// newBuilder writes the overlay to dir, and checks that the standard library compiles with it. If
// userOverlay is not empty, it names an overlay file with further replacements.
func newBuilder(ctx context.Context, checkout, dir, userOverlay string) (*builder, error) {
	switch platform := runtime.GOOS + "/" + runtime.GOARCH; platform {
	case "linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64":
	default:
		return nil, fmt.Errorf("the deterministic runtime does not support %s: use Linux or macOS on amd64 or arm64", platform)
	}
	query := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOVERSION")
	query.Dir, query.Stderr = checkout, os.Stderr
	output, err := query.Output()
	if err != nil {
		return nil, fmt.Errorf("run go env: %w", err)
	}
	installed, version, _ := strings.Cut(strings.TrimSpace(string(output)), "\n")

	// Go refuses to replace files below GOMODCACHE, which is where it downloads toolchains. It
	// accepts another path to the same files. With -trimpath, that path does not affect the build
	// cache.
	b := &builder{
		checkout: checkout, dir: dir, goroot: filepath.Join(dir, "goroot"),
		binaries: make(map[string]string),
	}
	if err := os.Symlink(installed, b.goroot); err != nil {
		return nil, err
	}
	files, err := overlay.Generate(b.goroot, checkout)
	if err == nil {
		if err := b.addUserOverlay(files, userOverlay); err != nil {
			return nil, err
		}
		if err := b.writeOverlay(files); err != nil {
			return nil, err
		}
		_, err = b.goCommand(ctx, "build", "testing", "math/rand/v2", "crypto/internal/sysrand")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot make %s in %s deterministic: use Go 1.27, or adapt internal/testkit/replay/overlay:\n%w", version, installed, err)
	}
	return b, b.shrinkLimits(ctx, files)
}

func (b *builder) overlayPath() string { return filepath.Join(b.dir, "overlay.json") }

// addUserOverlay adds the replacements in a user's overlay file to files.
func (b *builder) addUserOverlay(files overlay.Files, userOverlay string) error {
	if userOverlay == "" {
		return nil
	}
	var user struct{ Replace map[string]string }
	text, err := os.ReadFile(userOverlay)
	if err == nil {
		err = json.Unmarshal(text, &user)
	}
	if err != nil {
		return fmt.Errorf("read the overlay %s: %w", userOverlay, err)
	}
	for path, replacement := range user.Replace {
		if !filepath.IsAbs(path) {
			path = filepath.Join(b.checkout, path)
		}
		if _, conflict := files[path]; conflict {
			return fmt.Errorf("the overlay %s replaces %s, which a replay edits too: change that file in the checkout instead", userOverlay, path)
		}
		if replacement == "" { // the file is deleted
			files[path] = []byte("//go:build ignore\n\npackage ignored\n")
		} else if files[path], err = os.ReadFile(replacement); err != nil {
			return fmt.Errorf("read the overlay %s: %w", userOverlay, err)
		}
	}
	return nil
}

// shrinkLimits adds the edits that let a seed shrink the product's limits to files, and writes the
// overlay again. They apply on top of the user's replacements.
func (b *builder) shrinkLimits(ctx context.Context, files overlay.Files) error {
	output, err := b.goCommand(ctx, "list", "-deps", "-json=ImportPath,Dir,GoFiles", "./server")
	if err != nil {
		return err
	}
	var packages []overlay.Package
	for d := json.NewDecoder(bytes.NewReader(output)); d.More(); {
		var p overlay.Package
		if err := d.Decode(&p); err != nil {
			return fmt.Errorf("decode the output of go list: %w", err)
		}
		packages = append(packages, p)
	}
	if err := files.Shrink(packages); err != nil {
		return fmt.Errorf("shrink the limits:\n%w", err)
	}
	return b.writeOverlay(files)
}

func (b *builder) writeOverlay(files overlay.Files) error {
	replace := make(map[string]string)
	for path, text := range files {
		replace[path] = filepath.Join(b.dir, fmt.Sprint(len(replace), "-", filepath.Base(path)))
		if err := os.WriteFile(replace[path], text, 0o600); err != nil {
			return err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(b.overlayPath(), text, 0o600)
}

// testBinary returns the path of a package's test binary, which it builds on the first call.
func (b *builder) testBinary(ctx context.Context, pkg string) (string, error) {
	if b.binaries[pkg] == "" {
		path := filepath.Join(b.dir, fmt.Sprint(len(b.binaries), ".test"))
		if _, err := b.goCommand(ctx, "test", "-c", "-vet=off", "-ldflags=-w", "-o", path, pkg); err != nil {
			return "", fmt.Errorf("build the tests of %s: %w", pkg, err)
		}
		b.binaries[pkg] = path
	}
	return b.binaries[pkg], nil
}

// goCommand runs a go subcommand with the overlay. It ignores the user's build flags, because a tag
// or -race would change the runs.
func (b *builder) goCommand(ctx context.Context, subcommand string, args ...string) ([]byte, error) {
	args = append([]string{subcommand, "-overlay", b.overlayPath()}, args...)
	cmd := exec.CommandContext(ctx, filepath.Join(b.goroot, "bin", "go"), args...)
	cmd.Dir = b.checkout
	cmd.Env = append(cmd.Environ(), "GOROOT="+b.goroot, "GOTOOLCHAIN=local", "CGO_ENABLED=0",
		"GOFLAGS=-trimpath -buildvcs=false")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s%s", subcommand, err, output, &stderr)
	}
	return output, nil
}
