//go:build integration || long

package lint

import (
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestManualCitesExistingTests checks the test names that the manual quotes as evidence.
func TestManualCitesExistingTests(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	declared := make(map[string]bool)
	for _, f := range files {
		for _, d := range f.syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.test {
				declared[fn.Name.Name] = true
			}
		}
	}
	citation := regexp.MustCompile("`((?:Test|Fuzz|Benchmark)[A-Z]\\w*)`")
	cited := 0
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			for _, m := range citation.FindAllStringSubmatch(readText(t, page), -1) {
				if cited++; !declared[m[1]] {
					t.Errorf("%s cites %s, which does not exist", page, m[1])
				}
			}
		}
	}
	if cited < 20 {
		t.Errorf("found %d citations, want at least 20", cited)
	}
}

func TestCommentsCiteExistingDecisionRecords(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	citation := regexp.MustCompile(`\bADR[\s/]+(\d+)`)
	for _, f := range files {
		for _, m := range citation.FindAllStringSubmatch(readText(t, f.name), -1) {
			if records, _ := filepath.Glob(fmt.Sprintf("docs/adr/%04s-*.md", m[1])); records == nil {
				t.Errorf("%s cites %s, which does not exist", f.name, m[0])
			}
		}
	}
}
