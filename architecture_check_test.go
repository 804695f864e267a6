package strata_test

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

// sources parses the Go files below root, as the go command sees them: no vendor, testdata, or hidden folders.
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

// allows tells whether the rule lets a package import that folder of this module.
func (r *rule) allows(dir string) bool {
	return slices.ContainsFunc(r.own, func(o string) bool {
		if alone, ok := strings.CutSuffix(o, "!"); ok {
			return dir == alone
		}
		return in(dir, o)
	})
}

// serverInternals are shared by package server and the CLI, and so sit above coord and admin.
var serverInternals = []string{"internal/authfile", "internal/httpapi", "internal/routespec"}

// check tells what is wrong with f.
func check(f *source) (violations []string) {
	bad := func(format string, args ...any) {
		violations = append(violations, f.name+": "+fmt.Sprintf(format, args...))
	}
	if name := strings.TrimSuffix(f.pkg, "_test"); name == "types" || name == "common" || name == "util" || name == "utils" {
		bad("a package named %s says nothing about what is in it", f.pkg)
	}
	switch i := slices.IndexFunc(rules, func(r rule) bool { return in(f.dir, r.folder) }); {
	case i >= 0:
		for _, p := range f.imports {
			if why := rules[i].refuses(f, p); why != "" {
				bad("imports %s: %s", p, why)
			}
		}
	case f.dir != ".":
		bad("has no rule: add its permitted imports to architecture_test.go")
	}
	if !f.test && !in(f.dir, "internal/wire") && slices.Contains(f.imports, "github.com/vmihailenco/msgpack/v5") {
		bad("imports msgpack, which refuses the records of other releases: use internal/wire")
	}
	// What tests import is free, but for the walls that hold for everybody.
	for _, p := range f.imports {
		dir, own := strings.CutPrefix(p, module+"/")
		switch {
		case !own:
		case in(f.dir, allTiers...) && in(dir, allTiers...) && !in(dir, tierOf(f.dir)):
			bad("imports %s: tiers never import each other", p)
		case in(dir, "internal/zkdata", "internal/cutover") && !in(f.dir, programs...):
			bad("imports %s: only the strata command links the migration tools", p)
		case in(f.dir, serverInternals...) && !in(dir, programs...):
		case in(f.dir, "internal", "tiers", "session") && in(dir, "coord", "zkcompat", "admin"),
			in(f.dir, "traffic") && in(dir, "zkcompat"):
			bad("imports %s: it is the other way round", p)
		case in(dir, programs...) && !in(f.dir, programs...):
			bad("imports %s: nothing imports programs", p)
		}
	}
	if in(f.dir, "tiers/eventual/crdt") && !f.test {
		for _, p := range f.imports {
			if in(p, "net", "os", "io", "context", "syscall", "math/rand", "crypto/rand", "log") {
				bad("imports %s: the mergeable map has no clock, no I/O and no chance", p)
			}
		}
		f.calls(func(at token.Position, call string) {
			switch call {
			case "time.Now", "time.Since", "time.Until", "time.After", "time.AfterFunc", "time.NewTimer", "time.NewTicker", "time.Tick", "time.Sleep":
				bad("line %d: calls %s: the mergeable map has no clock", at.Line, call)
			}
		})
	}
	if !f.test && !in(f.dir, programs...) {
		f.calls(func(at token.Position, call string) {
			switch call {
			case "panic", "os.Exit", "log.Fatal", "log.Fatalf", "log.Fatalln", "log.Panic", "log.Panicf", "log.Panicln":
				bad("line %d: calls %s: library code returns an error", at.Line, call)
			}
		})
	}
	return append(violations, checkMechanisms(f)...)
}

// tierOf is the tier that the folder belongs to.
func tierOf(dir string) string {
	return allTiers[slices.IndexFunc(allTiers, func(t string) bool { return in(dir, t) })]
}

// refuses says why the package of f may not import p; empty: it may.
func (r *rule) refuses(f *source, p string) string {
	if f.test && !r.tests {
		return ""
	}
	if dir, own := strings.CutPrefix(p, module+"/"); own {
		if r.allows(dir) || allowsMechanism(f.dir, dir) {
			return ""
		}
		return fmt.Sprintf("%s may import %s of this module", r.folder, orNothing(r.own))
	}
	if first, _, _ := strings.Cut(p, "/"); !strings.Contains(first, ".") || r.foreign == nil || in(p, r.foreign...) {
		return ""
	}
	return fmt.Sprintf("%s may import %s besides the standard library", r.folder, orNothing(r.foreign))
}

func orNothing(names []string) string {
	if len(names) == 0 {
		return "nothing"
	}
	return strings.ReplaceAll(strings.Join(names, ", "), "!", "")
}

// calls tells the calls of plain functions and of functions of packages, as written without renaming: "panic", "os.Exit".
func (f *source) calls(found func(at token.Position, call string)) {
	// A renamed import is called by its own name.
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
