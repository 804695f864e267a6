//go:build foreign

package install

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
)

const (
	module   = "github.com/strata-coord/strata"
	checkout = "../.."
)

// program supplies the imports and variables that the README's snippet assumes.
const program = `package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
)

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func work(_ context.Context, token any, _ int) { fmt.Println("locked with token", token) }

func run(ctx context.Context, name, bind string) error {
%s
	return nil
}
`

// TestREADME runs the README's go get command in an empty module, builds the snippet that follows
// it, and starts three instances, which must form a cluster and grant the lock.
func TestREADME(t *testing.T) {
	readme := regexp.MustCompile("(?s)`go (get [^`]+)`.*?```go\n(.*?)```").
		FindStringSubmatch(string(readFile(t, "README.md")))
	if readme == nil {
		t.Fatal("README.md has no go get command followed by a Go snippet")
	}
	var addresses []string
	snippet := regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(readme[2],
		func(string) string {
			address, err := ports.Free()
			if err != nil {
				t.Fatal(err)
			}
			addresses = append(addresses, address)
			return address
		})
	if len(addresses) != 3 {
		t.Fatalf("the snippet lists %d members, want 3", len(addresses))
	}

	publishCheckout(t)
	app := t.TempDir()
	run(t, app, "go", "mod", "init", "example.com/app")
	run(t, app, "go", strings.Fields(readme[1])...)
	writeFile(t, filepath.Join(app, "main.go"), fmt.Appendf(nil, program, snippet))
	run(t, app, "go", "build", "-o", "app", ".")

	// An instance exits after it releases the lock, so the last one may be left without a quorum.
	// Only the first exit is checked.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	exits := make(chan error, len(addresses))
	for i, address := range addresses {
		cmd := exec.CommandContext(ctx, filepath.Join(app, "app"), fmt.Sprint("m", i), address)
		cmd.Dir = app
		go func() {
			out, err := cmd.CombinedOutput()
			if err != nil || !bytes.Contains(out, []byte("locked with token")) {
				exits <- fmt.Errorf("instance %d did not acquire the lock (%v):\n%s", i, err, out)
				return
			}
			exits <- nil
		}()
	}
	if err := <-exits; err != nil {
		t.Error(err)
	}
	cancel()
	for range addresses[1:] {
		<-exits
	}
}

// publishCheckout serves the checkout from a file-based module proxy, and points the go command
// at it. Dependencies are served from the local module cache.
func publishCheckout(t *testing.T) {
	t.Helper()
	run(t, checkout, "go", "mod", "download")
	run(t, checkout, "go", "mod", "graph") // downloads the remaining go.mod files
	cache := strings.TrimSpace(run(t, checkout, "go", "env", "GOMODCACHE"))
	downloads := filepath.Join(cache, "cache", "download")

	// Sharing the module cache avoids recompiling all dependencies. Cached versions are immutable,
	// so each run uses a new version and removes it afterwards.
	version := fmt.Sprintf("v0.0.0-test%d", time.Now().UnixNano())
	t.Cleanup(func() {
		files, _ := filepath.Glob(filepath.Join(downloads, module, "@v", version+".*"))
		for _, name := range append(files, filepath.Join(cache, module+"@"+version)) {
			if err := removeReadOnly(name); err != nil {
				t.Errorf("clean the module cache: %v", err)
			}
		}
	})

	proxy := t.TempDir()
	versions := filepath.Join(proxy, module, "@v")
	for name, data := range map[string][]byte{
		"list":            []byte(version + "\n"),
		version + ".info": fmt.Appendf(nil, `{"Version":%q}`, version),
		version + ".mod":  readFile(t, "go.mod"),
		version + ".zip":  moduleZip(t, version),
	} {
		writeFile(t, filepath.Join(versions, name), data)
	}
	t.Setenv("GOPROXY", "file://"+proxy+",file://"+downloads)
	t.Setenv("GONOPROXY", "none")
	t.Setenv("GOSUMDB", "off") // the version is unpublished, and go.sum has verified the rest
}

// moduleZip archives the tracked files of the main module as a module proxy would.
func moduleZip(t *testing.T, version string) []byte {
	t.Helper()
	args := []string{"ls-files", "-z", "."}
	for _, nested := range strings.Fields(run(t, checkout, "git", "ls-files", "*/go.mod")) {
		args = append(args, ":!"+path.Dir(nested))
	}
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	names := strings.TrimSuffix(run(t, checkout, "git", args...), "\x00")
	for name := range strings.SplitSeq(names, "\x00") {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: module + "@" + version + "/" + name})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(readFile(t, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// removeReadOnly removes a file or directory tree from the module cache, which is write-protected.
func removeReadOnly(root string) error {
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		return os.Chmod(name, 0o700)
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(root)
}

// run runs a command in dir and returns its standard output.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}

// readFile reads a file of the checkout.
func readFile(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(checkout, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func writeFile(t *testing.T, name string, data []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
