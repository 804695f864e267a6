//go:build integration || long

package lint

import (
	"go/ast"
	"go/build"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// stageCommands returns the scripts of the CI stages, without comments and line continuations.
func stageCommands(t *testing.T) string {
	text := readText(t, ".ci/stages") + readText(t, ".ci/packaging")
	return regexp.MustCompile(`(?m)(^| )#.*|\\\n`).ReplaceAllString(text, "")
}

// levelViolation returns the reason why no stage runs all tests of a file, or "" if one does.
//
// The stages find the tests with the tags "integration" and "long" by themselves, in the main
// module. They name each package that has the tag "foreign".
func levelViolation(name, text, commands string) string {
	builds := func(tags ...string) bool {
		ctx := build.Default
		ctx.GOOS, ctx.GOARCH, ctx.BuildTags = "linux", "amd64", tags
		ctx.OpenFile = func(string) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(text)), nil
		}
		match, _ := ctx.MatchFile(filepath.Split(name))
		return match
	}
	dir := filepath.ToSlash(filepath.Dir(name))
	usesLongtest := strings.Contains(text, module+"/internal/testkit/longtest")
	runsPackage := regexp.MustCompile(`\bforeign .*\./` + regexp.QuoteMeta(dir) + `[\s;]`)
	hasAlternative := regexp.MustCompile(`(?m)^//go:build .*(\|\| long|long \|\|)`)
	switch {
	case in(dir, "bench") && (usesLongtest || !builds()):
		return "the benchmarks are tested without build tags"
	case hasAlternative.MatchString(text) && !builds("integration"):
		return `the constraint of an integration test is "integration || long"`
	case builds("long"):
		return ""
	case !builds("foreign"):
		return `it must build on Linux, with no tag, "integration || long", "long" or "foreign"`
	case usesLongtest:
		return `no stage sets both "foreign" and "long": remove the call of longtest`
	case !runsPackage.MatchString(commands):
		return "add a stage for its package to .ci/stages"
	}
	return ""
}

func TestEveryGoTestBelongsToALevel(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	commands := stageCommands(t)
	for _, f := range files {
		if !f.test {
			continue
		}
		for dir := f.dir; dir != "." && !in(dir, "bench"); dir = path.Dir(dir) {
			if _, err := os.Stat(dir + "/go.mod"); err == nil {
				t.Errorf("%s belongs to no test level: no stage tests the module %s", f.name, dir)
			}
		}
		if reason := levelViolation(f.name, readText(t, f.name), commands); reason != "" {
			t.Errorf("%s belongs to no test level: %s", f.name, reason)
		}
	}
}

func TestFilesWithoutALevelAreDetected(t *testing.T) {
	const importLongtest = `import "` + module + `/internal/testkit/longtest"`
	for _, c := range []struct {
		dir, constraint, imports string
		hasLevel                 bool
	}{
		{"coord", "unix", importLongtest, true},
		{"coord", "integration || long", "", true},
		{"e2e/faults/known", "foreign && linux", "", true},
		{"coord", "misspelled || long", "", false},
		{"coord", "misspelled", "", false},
		{"coord", "integration", "", false},
		{"bench/load", "long", "", false},
		{"e2e/faults", "foreign", "", false},
		{"e2e/faults/known", "foreign && long", "", false},
		{"e2e/faults/known", "foreign", importLongtest, false},
	} {
		text := "//go:build " + c.constraint + "\n\npackage p\n" + c.imports
		reason := levelViolation(c.dir+"/a_test.go", text, "foreign ./e2e/faults/known\n")
		if (reason == "") != c.hasLevel {
			t.Errorf("%+v: violation = %q", c, reason)
		}
	}
}

func TestGateRunsEverySafetySearch(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	listed := regexp.MustCompile(`\bTest\w+`).FindAllString(readText(t, ".ci/safety"), -1)
	search := regexp.MustCompile(`(?m)^func (\w+)\(.*\n(?:(?:\t.*)?\n)*?\t.*longtest\.SafetySearch\(`)
	var found []string
	for _, f := range files {
		if !f.test || !slices.Contains(f.imports, module+"/internal/testkit/longtest") {
			continue
		}
		for _, match := range search.FindAllStringSubmatch(readText(t, f.name), -1) {
			found = append(found, match[1])
		}
	}
	slices.Sort(found)
	slices.Sort(listed)
	if !slices.Equal(listed, found) {
		t.Errorf(".ci/safety lists %v, want the callers of longtest.SafetySearch: %v", listed, found)
	}
	if !regexp.MustCompile(`(?m)^gate=\(.*\bsafety\b`).MatchString(readText(t, ".ci/run")) {
		t.Error(`the gate in .ci/run lacks the stage "safety"`)
	}
}

func TestEveryPythonSuiteBelongsToALevel(t *testing.T) {
	var listed []string
	for _, call := range regexp.MustCompile(`\bsuites ([\w/ ]+)`).FindAllStringSubmatch(stageCommands(t), -1) {
		listed = append(listed, strings.Fields(call[1])...)
	}
	helpers := []string{
		"e2e/harness.py", "e2e/kubenodes.py", "e2e/prometheus.py", "e2e/turns.py", "e2e/zkcli.py",
		"e2e/faults/blackbox/drivers", "e2e/migration/load.py", "e2e/page_proxy.py",
		"e2e/programs", "e2e/testdata",
	}
	err := fs.WalkDir(os.DirFS("."), "e2e", func(name string, _ fs.DirEntry, err error) error {
		suite, isPython := strings.CutSuffix(strings.TrimPrefix(name, "e2e/"), ".py")
		if isPython && !in(name, helpers...) && !slices.Contains(listed, suite) {
			t.Errorf("%s belongs to no test level: add it to .ci/stages, or to this test's helpers", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestFakeTimeAlwaysHasADeadline(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		// Examples show what applications write, and those cannot import faketime.
		if in(f.name, "internal/testkit/faketime", "examples", "coord/coordtest/example_test.go") {
			continue
		}
		f.calls(func(at token.Position, call string) {
			if call == "synctest.Test" {
				t.Errorf("%s: synctest.Test has no deadline: use faketime.Test", at)
			}
		})
	}
}

func TestSimulatedClustersHaveFixedSeeds(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.name == "coord/coordtest/example_test.go" { // these examples are only compiled
			continue
		}
		for node := range ast.Preorder(f.syntax) {
			call, ok := node.(*ast.CallExpr)
			if ok && types.ExprString(call.Fun) == "coordtest.NewCluster" && !containsSeed(call) {
				t.Errorf("%s: the cluster has a random seed: use seeded.NewCluster, or pass coordtest.Seed",
					f.fset.Position(call.Pos()))
			}
		}
	}
}

func containsSeed(call *ast.CallExpr) bool {
	for node := range ast.Preorder(call) {
		if x, ok := node.(*ast.SelectorExpr); ok && types.ExprString(x) == "coordtest.Seed" {
			return true
		}
	}
	return false
}
