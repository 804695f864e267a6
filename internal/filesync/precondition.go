package filesync

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

const (
	// maxRenderedSize limits the output of a template and each value that it computes, in bytes. A
	// template can run in a member, so a function checks the limit before it allocates.
	maxRenderedSize = 64 << 20
	// itemSize is the number of bytes that an item of a list or map counts toward that limit.
	itemSize = 8
	// yamlItemSize replaces itemSize for "toYaml", whose encoder needs much more memory per item.
	yamlItemSize = 256

	errTooLarge usageError = "a count or size exceeds the limit of 64 MiB for a template's output"
)

// checkSize fails if count parts of the given size exceed maxRenderedSize.
func checkSize[N int | float64](count N, size int) error {
	return require(float64(count)*float64(size) <= maxRenderedSize, errTooLarge)
}

func require(ok bool, otherwise usageError) error {
	if !ok {
		return otherwise
	}
	return nil
}

// preconditions returns the checks for the arguments of sprig's functions, by the function's name.
// Without its check, a function would exhaust the memory or return a wrong result.
func preconditions() map[string]func(args []any) error {
	indent := func(a []any) error { return checkSize(a[0].(int), strings.Count(a[1].(string), "\n")+1) }
	positive := func(a []any) error { return require(a[0].(int) > 0, "want a size of at least 1") }
	split := func(a []any) error {
		return checkSize(strings.Count(a[1].(string), a[0].(string)), itemSize)
	}
	replaceMatches := func(a []any) error {
		pattern, err := regexp.Compile(a[0].(string))
		if err != nil {
			return err
		}
		matches := 0
		pattern.ReplaceAllStringFunc(a[1].(string), func(string) string {
			matches++
			return ""
		})
		return checkSize(matches, len(a[2].(string)))
	}

	return map[string]func([]any) error{
		"repeat":                 func(a []any) error { return checkSize(a[0].(int), len(a[1].(string))) },
		"indent":                 indent,
		"nindent":                indent,
		"split":                  split,
		"splitList":              split,
		"regexReplaceAll":        replaceMatches,
		"regexReplaceAllLiteral": replaceMatches,
		"replace": func(a []any) error {
			return checkSize(strings.Count(a[2].(string), a[0].(string)), len(a[1].(string)))
		},
		"join": func(a []any) error { return checkSize(len(a[1].([]any)), len(a[0].(string))) },
		"wrapWith": func(a []any) error {
			lines := len(a[2].(string)) / max(a[0].(int), 1)
			return cmp.Or(positive(a), checkSize(lines, len(a[1].(string))))
		},

		"wrap":   positive,
		"chunk":  positive,
		"abbrev": func(a []any) error { return require(a[0].(int) >= 4, "want a width of at least 4") },
		"abbrevboth": func(a []any) error {
			offset, width := a[0].(int), a[1].(int)
			return require(width >= 7 || width >= 4 && offset <= 0,
				"want a width of at least 4, or 7 with an offset")
		},
		"set": func(a []any) error { return require(a[0].(map[string]any) != nil, errNull) },
		"dict": func(a []any) error {
			for pair := range slices.Chunk(a, 2) {
				if _, err := toPrintable(pair[0]); err != nil {
					return err
				}
			}
			return require(len(a)%2 == 0, "the last key has no value")
		},
		"urlJoin": func(a []any) error {
			return require(len(a[0].(map[string]any)) > 0, "the map has no parts of a URL")
		},
		"derivePassword": func(a []any) error {
			known := []any{"maximum", "long", "medium", "short", "basic", "pin"}
			return require(slices.Contains(known, a[1]),
				"want the password type maximum, long, medium, short, basic or pin")
		},
	}
}
