package validation

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func schemaRule(text string) Rule { return Rule{Schema: []byte(text)} }

func celRule(text string) Rule { return Rule{Checks: []Check{{CEL: text}}} }

func mustCompile(t *testing.T, r Rule) *Checker {
	t.Helper()
	c, err := CompileNew("/app", r, new(Budget))
	if err != nil {
		t.Fatalf("CompileNew(%.300s): %v", toJSON(r), err)
	}
	return c
}

func valueOf(text string) *Value { return &Value{Path: "/app", Data: []byte(text)} }

func mustRead(t *testing.T, v *Value) input {
	t.Helper()
	in, err := v.read("", new(Budget))
	if err != nil {
		t.Fatalf("read(%.300s): %v", v.Data, err)
	}
	return in
}

func toJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// repeat joins n copies of item with commas, and replaces each § with the copy's number.
func repeat(n int, item string) string {
	all := make([]string, n)
	for i := range all {
		all[i] = strings.ReplaceAll(item, "§", strconv.Itoa(i))
	}
	return strings.Join(all, ",")
}

func listOf(n int, item string) string { return "[" + repeat(n, item) + "]" }

func nest(n int, before, inner, after string) string {
	return strings.Repeat(before, n) + inner + strings.Repeat(after, n)
}

// grammar maps each placeholder to its replacements. The first one must end the recursion.
type grammar map[rune][]string

func (g grammar) expand(r *rand.Rand, text string, depth int) string {
	var out strings.Builder
	for _, c := range text {
		switch options := g[c]; {
		case options == nil:
			out.WriteRune(c)
		case depth <= 0:
			out.WriteString(g.expand(r, options[0], 1))
		default:
			out.WriteString(g.expand(r, options[r.IntN(len(options))], depth-1))
		}
	}
	return out.String()
}
