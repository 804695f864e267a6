//go:build integration || long

package lint

import (
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestProductionBuildsCannotInjectBugs inspects the sources that are compiled into the strata
// binary. Injected bugs belong in test files or behind the build tag "long". Production code may
// only contain a bugInjector that has no state and does nothing.
func TestProductionBuildsCannotInjectBugs(t *testing.T) {
	switchName := regexp.MustCompile(`^([fF]law|plant$|planted)`)
	format := `{{if and .Module .Module.Main}}` +
		`{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{end}}`
	injectors := 0
	for name := range strings.FieldsSeq(
		runGo(t, ".", "list", "-tags=", "-deps", "-f", format, "./cmd/strata"),
	) {
		name = strings.TrimPrefix(name, module+"/")
		if in(name, "internal/testkit") {
			t.Errorf("%s: test support code is linked into the binary", name)
		}
		text, err := os.ReadFile(filepath.FromSlash(name))
		if err != nil {
			t.Fatal(err)
		}
		f, err := parse(name, text)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.Ident:
				if switchName.MatchString(n.Name) {
					t.Errorf("%s: %s must be behind the build tag", f.fset.Position(n.Pos()), n.Name)
				}
			case *ast.TypeSpec:
				if n.Name.Name == "bugInjector" {
					injectors++
					if types.ExprString(n.Type) != "struct{}" {
						t.Errorf("%s: bugInjector has state", name)
					}
				}
			case *ast.FuncDecl:
				if n.Recv != nil && receiver(n.Recv.List[0].Type) == "bugInjector" && !isNoOp(n) {
					t.Errorf("%s: bugInjector.%s has an effect", name, n.Name.Name)
				}
			}
			return true
		})
	}
	if injectors == 0 {
		t.Error("found no bugInjector: the test is inspecting the wrong files")
	}
}

// isNoOp reports whether the function is empty or only returns false.
func isNoOp(f *ast.FuncDecl) bool {
	if len(f.Body.List) == 0 {
		return true
	}
	r, ok := f.Body.List[0].(*ast.ReturnStmt)
	return ok && len(r.Results) == 1 && types.ExprString(r.Results[0]) == "false"
}
