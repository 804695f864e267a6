package versions

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
)

// MaxDiffBytes is the maximum combined size of two values that are compared line by line.
const MaxDiffBytes = 4 << 20

// Input is one of the two values of a comparison.
type Input struct {
	Name string
	Size int
	Data io.Reader
}

// Summarize describes the byte range in which two values differ, or returns "" if they are equal.
// It reads each value once, in constant memory, and fails only if a read does.
func Summarize(from, to Input) (string, error) {
	short, long := bufio.NewReader(from.Data), bufio.NewReader(to.Data)
	if from.Size > to.Size {
		short, long = long, short
	}
	size := min(from.Size, to.Size)
	extra := max(from.Size, to.Size) - size

	prefix, err := skipCommonPrefix(short, long, size)
	if err != nil {
		return "", err
	}
	if prefix == size && extra == 0 {
		return "", nil
	}

	// Skipping the extra bytes aligns the ends of the values.
	if _, err := long.Discard(extra); err != nil {
		return "", err
	}
	suffix, err := commonSuffix(short, long, size-prefix)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s and %s differ (binary or too large to diff): %d and %d bytes; at offset %d, %d bytes were replaced by %d\n",
		from.Name, to.Name, from.Size, to.Size, prefix, from.Size-prefix-suffix, to.Size-prefix-suffix), nil
}

// skipCommonPrefix consumes up to size bytes while they are equal, and returns their number.
func skipCommonPrefix(a, b *bufio.Reader, size int) (prefix int, err error) {
	for prefix < size {
		x, y, err := peekBoth(a, b, size-prefix)
		if err != nil {
			return 0, err
		}
		n := 0
		for n < len(x) && x[n] == y[n] {
			n++
		}
		discardBoth(a, b, n)
		prefix += n
		if n < len(x) {
			break
		}
	}
	return prefix, nil
}

// commonSuffix consumes size bytes, and returns how many of them follow the last difference.
func commonSuffix(a, b *bufio.Reader, size int) (suffix int, err error) {
	for size > 0 {
		x, y, err := peekBoth(a, b, size)
		if err != nil {
			return 0, err
		}
		if bytes.Equal(x, y) {
			suffix += len(x)
		} else {
			suffix = 0
			for i := len(x) - 1; x[i] == y[i]; i-- {
				suffix++
			}
		}
		discardBoth(a, b, len(x))
		size -= len(x)
	}
	return suffix, nil
}

// peekBoth returns the next block of each reader. They have the same length, of at most limit.
func peekBoth(a, b *bufio.Reader, limit int) (x, y []byte, err error) {
	n := min(limit, a.Size(), b.Size())
	if x, err = a.Peek(n); err == nil {
		y, err = b.Peek(n)
	}
	return x, y, err
}

// discardBoth consumes n bytes that peekBoth has returned, which cannot fail.
func discardBoth(a, b *bufio.Reader, n int) {
	_, _ = a.Discard(n)
	_, _ = b.Discard(n)
}
