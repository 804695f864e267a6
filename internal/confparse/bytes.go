package confparse

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// BytesFlag is a pflag.Value that stores a byte count of at most Max in Value.
type BytesFlag struct {
	Value *int64
	Max   int64
}

func (b BytesFlag) String() string {
	if b.Value == nil { // pflag calls String on the zero value
		return "0"
	}
	return strconv.FormatInt(*b.Value, 10)
}

func (b BytesFlag) Type() string { return "bytes" }

func (b BytesFlag) Set(text string) error {
	n, err := ParseBytes(text)
	if err == nil && n > b.Max {
		err = fmt.Errorf("want at most %d bytes", b.Max)
	}
	if err == nil {
		*b.Value = n
	}
	return err
}

var (
	sized = regexp.MustCompile(`(?i)^(-?\d+)\s*(?:b|([kmgt])(i?b?))?$`)
	// errSize describes the accepted syntax.
	errSize = errors.New("want a size in bytes with an optional unit, such as 1048576, 64MiB or 1GB")
)

// ParseBytes parses a number of bytes. K, M, G and T are powers of 1024, as are Ki, KiB and so on;
// KB is 1000.
func ParseBytes(text string) (int64, error) {
	m := sized.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, errSize
	}
	n, err := strconv.ParseInt(m[1], 10, 64)
	if err != nil {
		return 0, errSize
	}
	base := int64(1024)
	if strings.EqualFold(m[3], "b") {
		base = 1000
	}
	powers := 0
	if m[2] != "" {
		powers = 1 + strings.Index("kmgt", strings.ToLower(m[2]))
	}
	for range powers {
		if n > math.MaxInt64/base || n < math.MinInt64/base {
			return 0, errSize
		}
		n *= base
	}
	return n, nil
}
