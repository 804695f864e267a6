//go:build integration || long

package lint

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	codeBlock = regexp.MustCompile("(?s)```.*?```")
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	link      = regexp.MustCompile(`\]\(([^)#:\s]*)(?:#([^)\s]*))?\)`)
	nonAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
	// sourceLink matches a link to a file or directory of this repository on GitHub.
	sourceLink = regexp.MustCompile(`\]\(https://github\.com/strata-coord/strata/(?:blob|tree)/main/([^)#\s]+)`)
	// onSite matches the files that mkdocs.yml includes in the site.
	onSite   = regexp.MustCompile(`^((bench/)?[^/]+\.md|docs/.+\.\w+|bench/results\.svg)$`)
	pageName = regexp.MustCompile(`docs/[\w/-]+\.md`)
)

// TestManualLinks checks the links and anchors of all Markdown files, and the names of manual pages
// in Go sources.
func TestManualLinks(t *testing.T) {
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || d.Name() == "node_modules"):
			return fs.SkipDir
		case filepath.Ext(name) == ".md":
			checkLinks(t, name)
		case filepath.Ext(name) == ".go":
			for _, page := range pageName.FindAllString(readText(t, name), -1) {
				if _, err := os.Stat(page); err != nil {
					t.Errorf("%s refers to the missing page %s", name, page)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestReleasedLinksResolve checks the links that installed binaries and alert rules still show.
func TestReleasedLinksResolve(t *testing.T) {
	for line := range strings.Lines(readText(t, "internal/lint/testdata/released-links.txt")) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		page, anchor, _ := strings.Cut(strings.TrimSpace(line), "#")
		if text := prose(t, page); anchor != "" && !hasAnchor(text, anchor) {
			t.Errorf("a release links to the missing heading %s#%s", page, anchor)
		}
	}
}

func checkLinks(t *testing.T, page string) {
	for _, m := range sourceLink.FindAllStringSubmatch(prose(t, page), -1) {
		if _, err := os.Stat(m[1]); err != nil {
			t.Errorf("%s links to the missing file %s", page, m[1])
		}
	}
	for _, m := range link.FindAllStringSubmatch(prose(t, page), -1) {
		target, anchor := page, m[2]
		if m[1] != "" {
			target = filepath.Join(filepath.Dir(page), m[1])
		}
		if _, err := os.Stat(target); err != nil {
			t.Errorf("%s links to the missing file %s", page, target)
		} else if onSite.MatchString(page) && !onSite.MatchString(target) {
			t.Errorf("%s links to %s, which the site lacks: use its URL on GitHub", page, target)
		} else if anchor != "" && !hasAnchor(prose(t, target), anchor) {
			t.Errorf("%s links to the missing heading %s#%s", page, target, anchor)
		}
	}
}

func hasAnchor(text, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		title := nonAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		if strings.ReplaceAll(title, " ", "-") == anchor {
			return true
		}
	}
	return false
}

// prose returns the text of a Markdown file without its fenced code blocks.
func prose(t *testing.T, name string) string {
	return codeBlock.ReplaceAllString(readText(t, name), "")
}

func readText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
