//go:build foreign

package install

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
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

// TestREADME runs the README's go get command in an empty module, and runs the program that follows
// it: first alone, and then with the additions from docs/embedding.md, as a cluster in which every
// instance must acquire the lock.
func TestREADME(t *testing.T) {
	const snippet = ".*?```go\n(.*?)```"
	readme := regexp.MustCompile("(?s)`go (get [^`]+)`" + snippet).
		FindStringSubmatch(string(readFile(t, "README.md")))
	if readme == nil {
		t.Fatal("README.md has no go get command followed by a Go program")
	}
	additions := regexp.MustCompile("(?s)## Form a cluster\n" + snippet + snippet).
		FindStringSubmatch(string(readFile(t, "docs/embedding.md")))
	if additions == nil {
		t.Fatal(`docs/embedding.md has no section "Form a cluster" with two Go snippets`)
	}
	var addresses []string
	useFreePorts := func(code string) string {
		return regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(code, func(string) string {
			address, err := ports.Free()
			if err != nil {
				t.Fatal(err)
			}
			addresses = append(addresses, address)
			return address
		})
	}
	program, cluster := useFreePorts(readme[2]), useFreePorts(additions[1])
	if len(addresses) != 4 {
		t.Fatalf("the snippets have %d addresses, want 4", len(addresses))
	}

	publishCheckout(t)
	app := t.TempDir()
	run(t, app, "go", "mod", "init", "example.com/app")
	run(t, app, "go", strings.Fields(readme[1])...)
	writeFile(t, filepath.Join(app, "main.go"), []byte(program))
	run(t, app, "go", "run", ".")

	const opening, closing = "\tnode, err := coord.Open", "defer node.Close()\n"
	program = strings.NewReplacer(opening, cluster+opening, closing, closing+additions[2]).
		Replace(program)
	writeFile(t, filepath.Join(app, "main.go"), []byte(program))
	run(t, app, "go", "build", "-o", "app", ".")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var outputs []*bufio.Scanner
	for i, address := range addresses[1:] {
		cmd := exec.CommandContext(ctx, filepath.Join(app, "app"), fmt.Sprint("m", i), address)
		cmd.Dir, cmd.Stderr = app, t.Output()
		stdout, err := cmd.StdoutPipe()
		if err = cmp.Or(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() }) // canceling ctx has killed it
		outputs = append(outputs, bufio.NewScanner(stdout))
	}
	for i, output := range outputs {
		for !strings.Contains(output.Text(), "locked with token") {
			if !output.Scan() {
				t.Fatalf("instance %d did not acquire the lock", i)
			}
		}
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
	for nested := range strings.FieldsSeq(run(t, checkout, "git", "ls-files", "*/go.mod")) {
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
