//go:build integration || long

package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// source is one Go file of the module.
type source struct {
	name    string // from the module's root, with slashes
	dir     string // of name; "." for the root
	test    bool
	pkg     string
	imports []string
	syntax  *ast.File
	fset    *token.FileSet
}

func parse(name string, text []byte) (*source, error) {
	f := &source{name: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), fset: token.NewFileSet()}
	var err error
	if f.syntax, err = parser.ParseFile(f.fset, name, text, parser.SkipObjectResolution); err != nil {
		return nil, fmt.Errorf("parse %s: %w", name, err)
	}
	f.pkg = f.syntax.Name.Name
	for _, i := range f.syntax.Imports {
		p, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			return nil, fmt.Errorf("parse %s: import %s: %w", name, i.Path.Value, err)
		}
		f.imports = append(f.imports, p)
	}
	return f, nil
}

// sources parses the Go files below root. Like the go command, it skips vendor, testdata and hidden
// directories.
func sources(root fs.FS) ([]*source, error) {
	var files []*source
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := filepath.Base(name)
		if d.IsDir() {
			if name != "." && (base == "vendor" || base == "testdata" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_")) {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(base, ".go") || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		f, err := parse(name, text)
		if err != nil {
			return err
		}
		files = append(files, f)
		return nil
	})
	return files, err
}

// in reports whether name matches any of the patterns. A pattern matches a path and everything
// below it. With the suffix "!", it matches only that path.
func in(name string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		return pattern == name+"!" || pattern == name || strings.HasPrefix(name, pattern+"/")
	})
}

// layerOf returns the layer of the package in dir, or the zero layer if there is none.
func layerOf(dir string) (found layer) {
	longest := 0
	for _, l := range layers {
		for _, pattern := range l.packages {
			if in(dir, pattern) && len(pattern) > longest {
				found, longest = l, len(pattern)
			}
		}
	}
	return found
}

// check returns the architecture violations in f.
func check(f *source) (violations []string) {
	report := func(format string, args ...any) {
		violations = append(violations, f.name+": "+fmt.Sprintf(format, args...))
	}
	if in(strings.TrimSuffix(f.pkg, "_test"), "types", "common", "util", "utils") {
		report("the package name %s does not describe its contents", f.pkg)
	}
	if f.dir != "." && layerOf(f.dir).name == "" {
		report("belongs to no layer: add its package to internal/lint/architecture_test.go")
	}
	for _, p := range f.imports {
		if reason := checkImport(f, p); reason != "" {
			report("imports %s: %s", p, reason)
		}
	}
	// Package faketime can stop a blocked test only with a panic.
	if !f.test && !in(f.dir, programs...) && !in(f.dir, "internal/testkit/faketime") {
		f.calls(func(at token.Position, call string) {
			switch call {
			case "panic", "os.Exit", "log.Fatal", "log.Fatalf", "log.Fatalln", "log.Panic",
				"log.Panicf", "log.Panicln":
				report("line %d: calls %s: library code returns an error", at.Line, call)
			case "time.Now", "time.Since", "time.Until", "time.After", "time.AfterFunc",
				"time.NewTimer", "time.NewTicker", "time.Tick", "time.Sleep":
				if in(f.dir, "internal/store/crdt") {
					report("line %d: calls %s: the CRDT must be deterministic", at.Line, call)
				}
			}
		})
	}
	return append(violations, checkMechanisms(f)...)
}

// checkImport returns the reason why f must not import the package p, or "" if it may.
func checkImport(f *source, p string) string {
	dir, own := strings.CutPrefix(p, module+"/")
	if !own {
		switch {
		case f.test:
		case in(p, "github.com/vmihailenco/msgpack") && !in(f.dir, "internal/wire"):
			return "msgpack rejects the records of other releases: use internal/wire"
		case in(f.dir, "internal/store/crdt") &&
			in(p, "net", "os", "io", "context", "syscall", "math/rand", "crypto/rand", "log"):
			return "the CRDT must be deterministic"
		}
		return ""
	}
	for _, w := range walls {
		if in(dir, w.packages...) && !in(dir, w.except...) && !in(f.dir, w.importers...) {
			return "only " + strings.Join(w.importers, ", ") + " may import it"
		}
	}
	builtIn := []string{"tiers/strong", "tiers/readonly", "tiers/eventual"}
	sameTier := func(tier string) bool { return in(f.dir, tier) && in(dir, tier) }
	from, to := layerOf(f.dir), layerOf(dir)
	switch {
	case in(f.dir, builtIn...) && in(dir, builtIn...) && !slices.ContainsFunc(builtIn, sameTier):
		return "the built-in tiers never import each other"
	case in(f.dir, "examples") && slices.Contains(strings.Split(dir, "/"), "internal"):
		return "examples use only public packages"
	case f.test && dir == "e2e/ports": // all tests share one port allocator
	case in(dir, programs...) && !in(f.dir, programs...):
		return "libraries must not import programs"
	case !f.test && from.name != to.name && !slices.Contains(from.uses, to.name):
		return fmt.Sprintf("layer %s must not import layer %s", from.name, to.name)
	}
	return ""
}

// calls reports each call of an unqualified or imported function, such as "panic" or "os.Exit".
func (f *source) calls(found func(at token.Position, call string)) {
	// A renamed import is reported under its package name.
	names := make(map[string]string)
	for i, spec := range f.syntax.Imports {
		name := path.Base(f.imports[i])
		if spec.Name != nil {
			names[spec.Name.Name] = name
		} else {
			names[name] = name
		}
	}
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch fun := call.Fun.(type) {
		case *ast.Ident:
			found(f.fset.Position(call.Pos()), fun.Name)
		case *ast.SelectorExpr:
			if x, ok := fun.X.(*ast.Ident); ok && names[x.Name] != "" {
				found(f.fset.Position(call.Pos()), names[x.Name]+"."+fun.Sel.Name)
			}
		}
		return true
	})
}

// receiver returns the type name in a method's receiver expression.
func receiver(of ast.Expr) string {
	switch x := of.(type) {
	case *ast.StarExpr:
		return receiver(x.X)
	case *ast.IndexExpr:
		return receiver(x.X)
	case *ast.IndexListExpr:
		return receiver(x.X)
	case *ast.Ident:
		return x.Name
	}
	return ""
}
