//go:build integration || long

package lint

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestImportsLeaveGlobalStateAlone imports every public package into an application. The only
// changes allowed are those of the dependencies listed in docs/embedding.md.
func TestImportsLeaveGlobalStateAlone(t *testing.T) {
	t.Parallel()
	var public []string
	format := `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`
	for p := range strings.FieldsSeq(runGo(t, ".", "list", "-f", format, "./...")) {
		dir := strings.TrimPrefix(p, module+"/")
		if !in(dir, "e2e", "examples") && !slices.Contains(strings.Split(dir, "/"), "internal") {
			public = append(public, p)
		}
	}
	if !slices.Contains(public, module+"/coord") {
		t.Fatalf("public packages: %v", public)
	}
	got := runProbe(t, "example.com/app", public, "main.go", "registries.go")
	want := `log: stderr=true flags=3 prefix=""
slog: *slog.defaultHandler
flags: []
pflags: []
mux: [/debug/events /debug/requests GET /debug/vars]
expvar: [cmdline memstats]
prometheus: [go process]
`
	if got != want {
		t.Errorf("global state after the imports:\n%s\nwant:\n%s", got, want)
	}
}

// TestImportsKeepApplicationLogger checks that the core packages register nothing, and preserve a
// logger that the application configures in an init function. Initialization order depends on
// import paths, so the module names sort before and after those of Strata's dependencies.
func TestImportsKeepApplicationLogger(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"example.com/app", "service"} {
		t.Run(name, func(t *testing.T) {
			imports := []string{name + "/logging"}
			for _, dir := range []string{
				"agent", "coord", "coord/config", "coord/data", "coord/discovery", "coord/lock",
				"zkcompat",
			} {
				imports = append(imports, module+"/"+dir)
			}
			got := runProbe(t, name, imports, "main.go", "logging/logging.go")
			want := `log: stderr=false flags=16 prefix="app: "
slog: *slog.defaultHandler
flags: []
pflags: []
mux: []
`
			if got != want {
				t.Errorf("global state after the imports:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

// runProbe builds a module with the given name from files in testdata/importprobe, adds the
// imports, and returns the program's output.
func runProbe(t *testing.T, name string, imports []string, files ...string) string {
	t.Helper()
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	checkout, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	contents := map[string]string{
		"go.mod": strings.Replace(read("go.mod"), module, name, 1) +
			fmt.Sprintf("require %s v0.0.0\nreplace %[1]s => %q\n", module, checkout),
		"go.sum":     read("go.sum"),
		"imports.go": "package main\n",
	}
	for _, p := range imports {
		contents["imports.go"] += fmt.Sprintf("import _ %q\n", p)
	}
	for _, file := range files {
		contents[file] = read(filepath.Join("internal", "lint", "testdata", "importprobe", file))
	}
	dir := t.TempDir()
	for file, text := range contents {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return runGo(t, dir, "run", ".")
}

// runGo runs the go command in dir and returns its standard output.
func runGo(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}
