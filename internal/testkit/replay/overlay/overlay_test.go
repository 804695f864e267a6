package overlay

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const counterSource = `package p

func Add() {}

func (c *Counter) Add(a, b int) { c.n += next(a) + next(b) }

func get(_ int) int { return 0 }
`

// newTree returns a source tree with package p. Its other files declare the same method, but are
// not built.
func newTree(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "p"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a_plan9.go", "a_test.go", "counter.go"} {
		if err := os.WriteFile(filepath.Join(root, "p", name), []byte(counterSource), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestEditsOfOneFunctionAccumulate(t *testing.T) {
	root, files := newTree(t), make(Files)
	err := files.apply(root, []edit{
		{dir: "p", function: "Counter.Add", first: "use($0, $2)", oldCall: "next", newCall: "other"},
		{dir: "p", function: "Counter.Add", last: "replayPoint()"},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Replace(counterSource,
		"func (c *Counter) Add(a, b int) { c.n += next(a) + next(b) }",
		"//go:noinline\nfunc (c *Counter) Add(a, b int) {;use(c, b); c.n += other(a) + other(b) ;;replayPoint()}", 1)
	if got := string(files[filepath.Join(root, "p", "counter.go")]); got != want {
		t.Errorf("edited file =\n%s\nwant\n%s", got, want)
	}
}

func TestEditThatDoesNotApplyIsRefused(t *testing.T) {
	for reason, e := range map[string]edit{
		"no such function":       {dir: "p", function: "Gauge.Add", first: "f()"},
		"does not call previous": {dir: "p", function: "Counter.Add", oldCall: "previous", newCall: "f"},
		"has a return statement": {dir: "p", function: "get", last: "f()"},
		"lacks a parameter":      {dir: "p", function: "Counter.Add", first: "f($3)"},
		"missing":                {dir: "missing", function: "get", first: "f()"},
	} {
		err := make(Files).apply(newTree(t), []edit{e})
		if !errors.Is(err, ErrMismatch) {
			t.Fatalf("apply(%+v) = %v, want ErrMismatch", e, err)
		}
		for _, want := range []string{reason, e.function} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("apply(%+v) = %v, want it to contain %q", e, err, want)
			}
		}
	}
}

// The default tests must pass with any version of Go, so they do not edit the installed one.
func TestGenerateNamesEveryEditThatAnotherGoLacks(t *testing.T) {
	files, err := Generate(newTree(t), "../../../..")
	if files != nil || !errors.Is(err, ErrMismatch) {
		t.Fatalf("Generate = %d files, %v, want none and ErrMismatch", len(files), err)
	}
	for _, e := range goEdits {
		if !strings.Contains(err.Error(), "function "+e.function+" in ") {
			t.Errorf("Generate = %v, want it to name %s", err, e.function)
		}
	}
}

func TestEditsApplyToCheckout(t *testing.T) {
	if err := make(Files).apply("../../../..", strataEdits); err != nil {
		t.Error(err)
	}
}
