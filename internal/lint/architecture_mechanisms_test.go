//go:build integration || long

package lint

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// A mechanism has one implementation. Outside the listed files and directories, production code
// must not contain the construct that marks a handwritten copy.
type mechanism struct {
	remedy     string
	find       func(f *source, found func(token.Position))
	exceptions []string
}

var mechanisms = []mechanism{
	{
		remedy: "renames without a sync: use the durable functions of internal/sys/atomicfile",
		find:   findRenames,
		exceptions: []string{
			"internal/sys/atomicfile",
			"internal/lease/leasefile",      // must not wait for an fsync; losing the file is safe
			"internal/agent/mirror/disk",    // quarantines cache files
			"tiers/strong/internal/storage", // moves directories and databases in its own order
			"coord/internal/fleet/alive.go", // a liveness hint that must not wait for an fsync
			// Runs inside atomicfile's CommitFunc.
			"cmd/strata/internal/clustercmd/backupfile.go",
		},
	},
	{
		remedy:     "has a non-blocking wake-up send: use notify.Signal",
		find:       findWakeUps,
		exceptions: []string{"internal/notify"},
	},
	{
		remedy:     "opens a TCP listener, which would use MPTCP: use internal/sys/netlisten",
		find:       findTCPListeners,
		exceptions: []string{"internal/sys/netlisten"},
	},
	{
		remedy: "creates a descriptor that child processes inherit: set close-on-exec atomically",
		find:   findInheritedDescriptors,
	},
	{
		remedy:     "compares with an error code that Windows never returns: use internal/sys/errno",
		find:       findErrnoComparisons,
		exceptions: []string{"internal/sys/errno"},
	},
}

// checkMechanisms returns the handwritten copies of shared mechanisms in f.
func checkMechanisms(f *source) (violations []string) {
	if f.test || in(f.dir, "examples", "e2e", "bench") {
		return nil
	}
	for _, m := range mechanisms {
		if !in(f.name, m.exceptions...) {
			m.find(f, func(at token.Position) {
				violations = append(violations, fmt.Sprintf("%s: %s", at, m.remedy))
			})
		}
	}
	return violations
}

func findRenames(f *source, found func(token.Position)) {
	f.calls(func(at token.Position, call string) {
		if call == "os.Rename" || call == "atomicfile.RenameWithoutSync" {
			found(at)
		}
	})
}

// findTCPListeners finds calls of a function or method Listen or ListenTCP with the argument "tcp".
func findTCPListeners(f *source, found func(token.Position)) {
	isTCP := func(e ast.Expr) bool {
		s, ok := e.(*ast.BasicLit)
		return ok && strings.HasPrefix(s.Value, `"tcp`)
	}
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok && slices.ContainsFunc(call.Args, isTCP) {
			if s, ok := call.Fun.(*ast.SelectorExpr); ok && strings.HasPrefix(s.Sel.Name, "Listen") {
				found(f.fset.Position(call.Pos()))
			}
		}
		return true
	})
}

// findInheritedDescriptors finds the system calls that cannot set close-on-exec.
func findInheritedDescriptors(f *source, found func(token.Position)) {
	f.calls(func(at token.Position, call string) {
		for _, name := range []string{"Dup", "Dup2", "Pipe", "Accept", "EpollCreate", "InotifyInit"} {
			if call == "syscall."+name || strings.HasSuffix(call, "unix."+name) {
				found(at)
			}
		}
	})
}

// findErrnoComparisons finds errors.Is, == and != with a constant such as syscall.ECONNRESET,
// except in files for Unix. On Windows, Go defines ENOENT and ENOTDIR as real error codes.
func findErrnoComparisons(f *source, found func(token.Position)) {
	if strings.HasSuffix(f.name, "_unix.go") || strings.HasSuffix(f.name, "_linux.go") {
		return
	}
	isErrno := func(e ast.Expr) bool {
		name, ok := strings.CutPrefix(types.ExprString(e), "syscall.E")
		return ok && name == strings.ToUpper(name) && !strings.Contains(name, "_") &&
			name != "NOENT" && name != "NOTDIR"
	}
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		var operands []ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			if types.ExprString(n.Fun) == "errors.Is" {
				operands = n.Args
			}
		case *ast.BinaryExpr:
			operands = []ast.Expr{n.X, n.Y}
		}
		if slices.ContainsFunc(operands, isErrno) {
			found(f.fset.Position(n.Pos()))
		}
		return true
	})
}

// findWakeUps finds "select { case c <- struct{}{}: default: }". A select whose cases have bodies
// acquires a semaphore instead.
func findWakeUps(f *source, found func(token.Position)) {
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		s, ok := n.(*ast.SelectStmt)
		if !ok || len(s.Body.List) != 2 {
			return true
		}
		first, second := s.Body.List[0].(*ast.CommClause), s.Body.List[1].(*ast.CommClause)
		send, ok := first.Comm.(*ast.SendStmt)
		if !ok || second.Comm != nil || len(first.Body)+len(second.Body) > 0 {
			return true
		}
		if value, ok := send.Value.(*ast.CompositeLit); ok {
			if _, ok := value.Type.(*ast.StructType); ok && len(value.Elts) == 0 {
				found(f.fset.Position(s.Pos()))
			}
		}
		return true
	})
}

func TestMechanismRules(t *testing.T) {
	const (
		rename  = `os.Rename("a", "b")`
		wakeUp  = "select { case c <- struct{}{}: default: }"
		tryLock = "select { case c <- struct{}{}: return; default: }"
	)
	for _, tc := range []struct {
		file, body string
		violations int
	}{
		{"coord/lock/x.go", rename, 1},
		{"coord/lock/x_test.go", rename, 0},
		{"internal/sys/atomicfile/x.go", rename, 0},
		{"internal/lease/leasefile/file.go", rename, 0},
		{"internal/lease/x.go", rename, 1},
		{"coord/lock/x.go", wakeUp, 1},
		{"coord/lock/x.go", tryLock, 0},
		{"internal/notify/x.go", wakeUp, 0},
		{"server/x.go", `c.Listen(ctx, "tcp", addr)`, 1},
		{"server/x.go", `c.ListenPacket(ctx, "udp", addr)`, 0},
		{"zkcompat/x.go", "syscall.Dup(3)", 1},
		{"zkcompat/x.go", "errors.Is(err, syscall.EPIPE)", 1},
		{"zkcompat/x.go", "_ = err == syscall.EPIPE", 1},
		{"zkcompat/x.go", "errno.Is(err, syscall.EPIPE)", 0},
		{"zkcompat/x_unix.go", "errors.Is(err, syscall.EPIPE)", 0},
	} {
		f, err := parse(tc.file, []byte(`package p; import ("os"; "syscall"); func f() {`+tc.body+"}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := check(f); len(got) != tc.violations {
			t.Errorf("%+v: violations = %q", tc, got)
		}
	}
}
