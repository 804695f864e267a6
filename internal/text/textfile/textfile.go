// Package textfile decodes the text files that people write, such as settings, certificates, keys
// and tokens, whichever editor or shell has saved them.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// EncodingError is an encoding error at a particular line.
type EncodingError struct {
	Line int // line number, starting at 1
	Err  error
}

func (e *EncodingError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *EncodingError) Unwrap() error { return e.Err }

// Normalize removes any byte-order mark and converts line endings to "\n". If the mark indicates
// UTF-16, as Windows editors may write, the text is converted to UTF-8. Other encodings are left
// unchanged; see [CheckUTF8]. It returns an *EncodingError for a NUL byte, and an error for invalid
// UTF-16.
func Normalize(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, fmt.Errorf("the file has a UTF-16 byte-order mark but is not valid UTF-16: %w: save it as UTF-8",
			err)
	}
	if i := bytes.IndexByte(text, 0); i >= 0 {
		return nil, &EncodingError{LineAt(text, i), errors.New(
			"found a NUL byte, so the file is binary or UTF-16 without a byte-order mark: save it as UTF-8",
		)}
	}
	if bytes.IndexByte(text, '\r') >= 0 {
		text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, nil
}

// CheckUTF8 returns an *EncodingError for the first byte that is not UTF-8.
func CheckUTF8(text []byte) error {
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return &EncodingError{LineAt(text, i),
				fmt.Errorf("the byte %#x is not valid UTF-8: save the file as UTF-8", text[i])}
		}
		i += size
	}
	return nil
}

// LineAt returns the number of the line that contains byte offset i. Offsets out of range are
// clamped.
func LineAt(text []byte, i int) int {
	return 1 + bytes.Count(text[:min(max(i, 0), len(text))], []byte("\n"))
}

// IsBlank reports whether text contains only blank lines and comments that start with #.
func IsBlank(text []byte) bool {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}
