//go:build integration || long

package lint

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// quote matches a code block, with the comment that names the file from which it was copied.
	quote       = regexp.MustCompile("(?s)<!-- from (\\S+) -->\n\n```\\w+\n(.*?)```")
	indentation = regexp.MustCompile(`(?m)^\t+`)
)

// TestManualQuotesMatchSources checks that each block which names a source file consists of
// consecutive lines of that file, apart from their indentation.
func TestManualQuotesMatchSources(t *testing.T) {
	lines := func(code string) string { return "\n" + indentation.ReplaceAllString(code, "") }
	quoted := 0
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			text := prose(t, page)
			quotes := quote.FindAllStringSubmatch(readText(t, page), -1)
			if markers := strings.Count(text, "\n<!-- from "); markers != len(quotes) {
				t.Errorf("%s names %d source files, but %d are followed by a blank line and a code block",
					page, markers, len(quotes))
			}
			for _, m := range quotes {
				quoted++
				if !strings.Contains(lines(readText(t, m[1])), lines(m[2])) {
					t.Errorf("%s quotes code that %s does not contain:\n%s", page, m[1], m[2])
				}
			}
		}
	}
	if quoted == 0 {
		t.Error("found no quoted code in the manual")
	}
}
