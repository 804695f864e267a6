// Command slowtests prints the -run pattern that selects the tests which level 1 skips or shortens,
// in the directories that its arguments name.
//
// Those are the tests that use Level1, Slow or PickQuick of package longtest, either directly or
// through other declarations of their directory. The command compares only names, so it can select
// too many tests, but misses none.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

func main() {
	var all []string
	for _, dir := range os.Args[1:] {
		tests, err := slowTests(os.DirFS(dir))
		if err != nil {
			fmt.Fprintf(os.Stderr, "slowtests: %s: %v\n", dir, err)
			os.Exit(1) //nolint:forbidigo // this is a command
		}
		all = append(all, tests...)
	}
	fmt.Printf("^(%s)$\n", strings.Join(all, "|"))
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// slowTests returns the sorted names of the slow tests in dir.
func slowTests(dir fs.FS) ([]string, error) {
	users, err := readUsers(dir)
	if err != nil {
		return nil, err
	}

	slow := []string{"longtest.Level1", "longtest.Slow", "longtest.PickQuick"}
	for i := 0; i < len(slow); i++ {
		for _, user := range users[slow[i]] {
			if !slices.Contains(slow, user) {
				slow = append(slow, user)
			}
		}
	}
	slices.Sort(slow)
	return slices.DeleteFunc(slow, func(name string) bool { return !testName.MatchString(name) }), nil
}

// readUsers returns, for each identifier and selector in the test files of dir, the names of the
// functions, methods and package variables that contain it.
func readUsers(dir fs.FS) (map[string][]string, error) {
	names, err := fs.Glob(dir, "*_test.go")
	if err != nil {
		return nil, err
	}
	users := make(map[string][]string)
	add := func(user *ast.Ident, declaration ast.Node) {
		for node := range ast.Preorder(declaration) {
			switch node.(type) {
			case *ast.Ident, *ast.SelectorExpr:
				used := types.ExprString(node.(ast.Expr))
				users[used] = append(users[used], user.Name)
			}
		}
	}

	for _, name := range names {
		source, err := fs.ReadFile(dir, name)
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch d := node.(type) {
			case *ast.FuncDecl:
				add(d.Name, d)
			case *ast.ValueSpec:
				for _, variable := range d.Names {
					add(variable, d)
				}
			default:
				return true
			}
			return false
		})
	}
	return users, nil
}
