package document

import (
	"bytes"
	"fmt"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/strata-coord/strata/internal/lazyre"
)

// maxDiffLines limits the lines of both texts together. The library allocates up to 300 bytes for
// each line, however short it is.
const maxDiffLines = 1 << 19

var (
	hunkHeader = lazyre.New(`(?m)^@@ .*`)
	// oneLineRange matches a range from which "diff -u" omits the length.
	oneLineRange = lazyre.New(`,1\b`)
)

// Diff returns the difference between two texts in the format of "diff -u", or "" if they are
// equal. If they have too many lines, it returns one line that says so.
//
// It takes O(n log n) time, because it aligns the texts only at their ends, and at lines that occur
// once in each. If two changes have only repeated lines between them, those appear as changed too.
func Diff(fromName, toName string, from, to []byte) string {
	if bytes.Equal(from, to) {
		return ""
	}
	newline := []byte("\n")
	if bytes.Count(from, newline)+bytes.Count(to, newline) > maxDiffLines {
		return fmt.Sprintf("%s and %s differ (too many lines to diff): %d and %d bytes\n",
			fromName, toName, len(from), len(to))
	}

	command := "diff " + fromName + " " + toName + "\n"
	text := bytes.TrimPrefix(diff.Diff(fromName, from, toName, to), []byte(command))
	return string(hunkHeader().ReplaceAllFunc(text, func(header []byte) []byte {
		return oneLineRange().ReplaceAll(header, nil)
	}))
}
