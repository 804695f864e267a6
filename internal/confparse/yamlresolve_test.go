package confparse

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml/parser"
)

// lastEntry returns the last entry of a YAML file.
func lastEntry(t *testing.T, text string) YAMLEntry {
	t.Helper()
	file, err := parser.ParseBytes([]byte(text), 0)
	if err != nil {
		t.Fatalf("parse %q: %v", text, err)
	}
	entries, err := YAMLEntries(file.Docs[0])
	if err != nil {
		t.Fatalf("YAMLEntries(%q) = %v, want nil", text, err)
	}
	return entries[len(entries)-1]
}

func TestYAMLTagsAndAliasesAreApplied(t *testing.T) {
	for text, want := range map[string]struct{ values, misread string }{
		"k: /x":                          {"/x", ""},
		"k: '!!str /x'":                  {"!!str /x", ""},
		"k: !!str /x":                    {"/x", "!!str"},
		"k: !!str 007":                   {"007", "!!str"},
		"k: !!str null":                  {"null", "!!str"},
		"k: !!str |\n  /x\n":             {"/x", "!!str"},
		"k: !!int '5'":                   {"5", "!!int"},
		"k: !!null ~":                    {"", "!!null"},
		"k: !<tag:yaml.org,2002:str> /x": {"/x", "!<tag:yaml.org,2002:str>"},
		"k: !!seq [a, !!str b]":          {"a b", "!!seq"},
		"k: &d /x":                       {"/x", "&"},
		"k: &d !!str /x":                 {"/x", "&"},
		"j: !!str &d /x\nk: *d":          {"/x", "*"},
		"j: &l [a, b]\nk: *l":            {"a b", "*"},
		"k: [&v a, *v]":                  {"a a", ""},
		"i: &v a\nj: &v b\nk: *v":        {"b", "*"},
		"!!str k: /x":                    {"/x", ""},
		"&key k: /x":                     {"/x", ""},
		"? k\n: /x":                      {"/x", ""},
	} {
		e := lastEntry(t, text)
		values, _, err := YAMLScalars(e.Value)
		if err := errors.Join(e.Err, err); err != nil {
			t.Errorf("%q: error = %v, want nil", text, err)
		}
		if key := e.Key.GetToken().Value; key != "k" || !slices.Equal(values, strings.Split(want.values, " ")) &&
			!slices.Equal(values, []string{want.values}) {
			t.Errorf("%q: entry = %s: %q, want k: %q", text, key, values, want.values)
		}
		if e.Misread != want.misread {
			t.Errorf("%q: Misread = %q, want %q", text, e.Misread, want.misread)
		}
	}
}

func TestYAMLThatCannotBeAppliedIsReported(t *testing.T) {
	var bomb strings.Builder
	bomb.WriteString("k:\n- &a0 x\n")
	for i := range 30 {
		fmt.Fprintf(&bomb, "- &a%d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]error{
		"k: !ENV /x":             errTag,
		"k: !!binary eA==":       errTag,
		"k: !!null /x":           errTag,
		"k: [a, !ENV b]":         errTag,
		"k: {a: !ENV b}":         errTag,
		"k: !secret\n":           errTag,
		"k: !secret\nj: 1":       errTag,
		"!ENV k: /x":             errTag,
		"j: &d !ENV /x\nk: *d":   errTag,
		"k: *secret":             errAlias,
		"k: &a [*a]":             errAlias,
		"j: &secret\nk: *secret": errAnchor,
		"j: &m {a: b}\n<<: *m":   errMerge,
		bomb.String():            errExpand,
	} {
		if got := lastEntry(t, text).Err; !errors.Is(got, want) {
			t.Errorf("%.40q: Err = %v, want %v", text, got, want)
		}
	}
}

func FuzzYAMLEntries(f *testing.F) {
	f.Add("a: &d !!str /x\n? b\n: [*d, !ENV y]\n<<: {c: !!null ~}\nd: !x")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := parser.ParseBytes([]byte(text), 0)
		if err != nil {
			return
		}
		for _, doc := range file.Docs {
			entries, _ := YAMLEntries(doc)
			for _, e := range entries {
				values, _, err := YAMLScalars(e.Value)
				if e.Err == nil && err == nil && e.Misread != "" && e.Value.GetToken().Value == e.Misread &&
					strings.Count(text, e.Misread) == 1 && !strings.Contains(text, `\`) {
					t.Errorf("%q: value = %q, which is the misread one", text, values)
				}
			}
		}
	})
}
