// Package overlay generates the files with which go build -overlay makes the Go runtime
// deterministic. It edits copies of the installed Go's sources, and finds each place by the name of
// its function. Only .ci/replay uses the result.
//
// A testing/synctest bubble has a fake clock, but the runtime still makes choices that no seed
// controls: the order of goroutines, of select cases, of simultaneous timers and of map entries.
// With the overlay, the process has one processor, no preemption and no garbage collector, and all
// those choices come from one generator, which REPLAY_SEED seeds at the start of each bubble.
//
// Such a runtime would switch goroutines only when they block, and would never find a race between
// two critical sections. The overlay therefore adds points: before each select, before a mutex is
// locked, and after it is unlocked. At a point, the generator decides whether the goroutine
// continues, yields, or pauses on fake time. Most points of a run belong to a few busy source
// lines, so the seed also favors some lines. A favored line pauses with a probability of 1/(2+n)
// after n pauses, which reaches rare code without stalling busy code.
//
// A run changes if anything else advances the generator. To let developers add print statements,
// the operations on which those depend do not advance it:
//
//   - The standard library's own locks, such as those of log/slog and testing, are not points.
//   - The seed and the iteration order of a map are derived from the generator's current state.
//   - A pointer in a map key is hashed by an identity that is derived from that state at its first
//     use. Its address depends on all earlier allocations.
//
// The runtime prints a digest of the source file and the fake time of every point, after each
// bubble and when the process crashes.
//
// The overlay also lets a seed shrink the product's limits; see [Files.Shrink].
package overlay

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// ErrMismatch indicates that the sources differ from those for which an edit was written.
var ErrMismatch = errors.New("the edit does not apply")

// Files holds the contents of an overlay's files, by the absolute path that each replaces or adds.
type Files map[string][]byte

// Generate returns the overlay for a Go installation and a checkout of Strata. It writes no file.
func Generate(goroot, checkout string) (Files, error) {
	files, src := make(Files), filepath.Join(goroot, "src")
	if err := errors.Join(files.apply(src, goEdits), files.apply(checkout, strataEdits)); err != nil {
		return nil, err
	}
	for dir, text := range additions() {
		files[filepath.Join(src, dir, "strata_replay.go")] = []byte(text)
	}
	return files, nil
}

// read returns the contents of a file, from f if that replaces it.
func (f Files) read(path string) ([]byte, error) {
	if text, ok := f[path]; ok {
		return text, nil
	}
	return os.ReadFile(path)
}

// apply makes the edits to the source tree at root, and reports all those that fail.
func (f Files) apply(root string, edits []edit) error {
	var errs []error
	for _, e := range edits {
		dir := filepath.Join(root, e.dir)
		fn, err := f.find(dir, e.function)
		if err == nil {
			f[fn.path], err = fn.edited(e)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("edit function %s in %s: %w", e.function, dir, err))
		}
	}
	return errors.Join(errs...)
}

// function is a function's declaration, with the file that contains it.
type function struct {
	*ast.FuncDecl
	path string
	text []byte
	file *token.File
}

// find returns a function of the package in dir, as it is built for this platform. It reads the
// files that f already has from f.
func (f Files) find(dir, name string) (function, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return function{}, fmt.Errorf("%w: %w", ErrMismatch, err)
	}
	platform := build.Default
	platform.CgoEnabled = false
	identifier := []byte(name[strings.LastIndex(name, ".")+1:] + "(")
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), ".go") || strings.HasSuffix(entry.Name(), "_test.go") {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		text, err := f.read(path)
		if err != nil {
			return function{}, err
		}
		if !bytes.Contains(text, identifier) {
			continue
		}
		if built, err := platform.MatchFile(dir, entry.Name()); err != nil || !built {
			continue
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, text, parser.SkipObjectResolution)
		if err != nil {
			return function{}, err
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.FuncDecl); ok && decl.Body != nil && qualifiedName(decl) == name {
				return function{decl, path, text, positions.File(decl.Pos())}, nil
			}
		}
	}
	return function{}, fmt.Errorf("%w: the package has no such function", ErrMismatch)
}

// qualifiedName returns a name such as "retake" or "Mutex.Lock".
func qualifiedName(decl *ast.FuncDecl) string {
	if decl.Recv == nil {
		return decl.Name.Name
	}
	receiver := decl.Recv.List[0].Type
	if pointer, ok := receiver.(*ast.StarExpr); ok {
		receiver = pointer.X
	}
	return fmt.Sprint(receiver, ".", decl.Name.Name)
}

// splice replaces the text between two positions.
type splice struct {
	from, to token.Pos
	text     string
}

// edited returns the function's file with the edit applied.
func (fn function) edited(e edit) ([]byte, error) {
	var splices []splice
	returns := false
	ast.Inspect(fn.Body, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ReturnStmt:
			returns = true
		case *ast.CallExpr:
			if callee, ok := node.Fun.(*ast.Ident); ok && callee.Name == e.oldCall {
				splices = append(splices, splice{callee.Pos(), callee.End(), e.newCall})
			}
		}
		return true
	})
	if e.oldCall != "" && len(splices) == 0 {
		return nil, fmt.Errorf("%w: the function does not call %s", ErrMismatch, e.oldCall)
	}
	if e.last != "" && returns {
		return nil, fmt.Errorf("%w: the function has a return statement", ErrMismatch)
	}

	names := fn.placeholders()
	first, last := names.Replace(e.first), names.Replace(e.last)
	if strings.Contains(first+last, "$") {
		return nil, fmt.Errorf("%w: the function lacks a parameter for %q", ErrMismatch, e.first+e.last)
	}
	splices = append(splices,
		splice{fn.Body.Lbrace + 1, fn.Body.Lbrace + 1, first + ";"},
		splice{fn.Body.Rbrace, fn.Body.Rbrace, ";" + last})
	if strings.Contains(first+last, "replayPoint") { // it needs this function's frame
		splices = append(splices, splice{fn.Pos(), fn.Pos(), "//go:noinline\n"})
	}
	return spliced(fn.file, fn.text, splices), nil
}

// spliced returns the text of a file with the splices applied.
func spliced(file *token.File, text []byte, splices []splice) []byte {
	// Later splices come first, so that the offsets of the others remain valid.
	slices.SortStableFunc(splices, func(a, b splice) int { return cmp.Compare(b.from, a.from) })
	for _, s := range splices {
		text = slices.Concat(text[:file.Offset(s.from)], []byte(s.text), text[file.Offset(s.to):])
	}
	return text
}

// placeholders replaces $0 with the name of the receiver, and $1 to $9 with those of the
// parameters.
func (fn function) placeholders() *strings.Replacer {
	var pairs []string
	if fn.Recv != nil && len(fn.Recv.List[0].Names) > 0 {
		pairs = append(pairs, "$0", fn.Recv.List[0].Names[0].Name)
	}
	position := 0
	for _, field := range fn.Type.Params.List {
		for _, name := range field.Names {
			position++
			pairs = append(pairs, "$"+strconv.Itoa(position), name.Name)
		}
	}
	return strings.NewReplacer(pairs...)
}
