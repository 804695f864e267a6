//go:build foreign

package e2e

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// guide holds the code blocks of a manual page, and records which ones a test has used.
type guide struct {
	blocks []string

	mu   sync.Mutex
	used map[string]bool
}

func readGuide(t *testing.T, path string) *guide {
	t.Helper()
	return &guide{blocks: codeBlocks(readText(t, path)), used: make(map[string]bool)}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// codeBlocks returns the fenced and indented code blocks of a Markdown page, without their
// indentation. A blank line ends an indented block.
func codeBlocks(page string) (blocks []string) {
	var indent string
	fenced, indented, afterBlank := false, false, true
	for line := range strings.Lines(page) {
		text := strings.TrimLeft(line, " \t")
		margin, blank := line[:len(line)-len(text)], strings.TrimSpace(line) == ""
		switch {
		case strings.HasPrefix(text, "```"):
			if fenced, indented = !fenced, false; fenced {
				indent, blocks = margin, append(blocks, "")
			}
		case fenced, indented && !blank && strings.HasPrefix(line, indent):
			blocks[len(blocks)-1] += strings.TrimPrefix(line, indent)
		case afterBlank && !blank && (len(margin) >= 4 || strings.Contains(margin, "\t")):
			indent, indented, blocks = margin, true, append(blocks, text)
		default:
			indented = false
		}
		afterBlank = blank
	}
	return blocks
}

// block returns the only block that contains key, and marks it as used.
func (g *guide) block(t *testing.T, key string) string {
	t.Helper()
	matches := slices.DeleteFunc(slices.Clone(g.blocks),
		func(b string) bool { return !strings.Contains(b, key) })
	if len(matches) != 1 {
		t.Fatalf("%d blocks contain %q, want one: %q", len(matches), key, matches)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used[matches[0]] = true
	return matches[0]
}

// check runs the scenarios, then fails for each block that none of them has used. skipped maps a
// key of each block that cannot run to the reason.
func (g *guide) check(
	t *testing.T, scenarios map[string]func(*testing.T, *guide), skipped map[string]string,
) {
	for _, key := range slices.Sorted(maps.Keys(skipped)) {
		g.block(t, key)
		t.Logf("not run: %q: %s", key, skipped[key])
	}
	selected := 0
	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		t.Run(name, func(t *testing.T) {
			selected++
			t.Parallel()
			scenarios[name](t, g)
		})
	}
	t.Cleanup(func() { // runs after the parallel subtests
		if t.Failed() || selected < len(scenarios) {
			return
		}
		for _, b := range g.blocks {
			if !g.used[b] {
				t.Errorf("run this block in a scenario, or list it as skipped:\n%s", b)
			}
		}
	})
}

// splitCommands splits a block into shell commands, which may span several lines.
func splitCommands(t *testing.T, block string) (commands []string) {
	t.Helper()
	pending := ""
	for line := range strings.Lines(block) {
		if pending += line; strings.HasSuffix(line, "\\\n") {
			continue
		}
		// An unterminated here-document only causes a warning.
		out, err := exec.Command("bash", "-n", "-c", pending).CombinedOutput()
		if err == nil && len(out) == 0 {
			commands, pending = append(commands, pending), ""
		}
	}
	if pending != "" {
		t.Fatalf("incomplete shell command: %s", pending)
	}
	return commands
}

// forHost adapts a block that is written for member one, as the guides instruct the reader to. An
// address that is part of a list is left unchanged.
func forHost(block string, h *guideHost) string {
	block = regexp.MustCompile(`\bone\b`).ReplaceAllString(block, h.name)
	return regexp.MustCompile(`([ =])10\.0\.0\.1:(\w*[\s/])`).
		ReplaceAllString(block, "${1}"+h.addr+":${2}")
}

func TestGuideCodeBlocks(t *testing.T) {
	page := "text\n\n    a \\\n      b\n\n1. item\n    continued\n\n       c\n\n" +
		"   ```sh\n   d\n\n   e\n   ```\n"
	want := []string{"a \\\n  b\n", "c\n", "d\n\ne\n"}
	if got := codeBlocks(page); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
