package confparse

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/text/lazyre"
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
	sized = lazyre.New(`(?i)^(-?\d{1,32}(?:\.\d{1,32})?)\s*(?:b|([kmgt])(i?b?))?$`)
	// errSize describes the accepted syntax.
	errSize = errors.New("want a size in bytes with an optional unit, such as 1048576, 64MiB or 1.5GB")
)

// ParseBytes parses a number of bytes. K, M, G and T are powers of 1024, as are Ki, KiB and so on;
// KB is 1000. A number with one of these units may have a fraction, and is rounded up to whole
// bytes, so that a small size never becomes 0, which often means "unlimited".
func ParseBytes(text string) (int64, error) {
	m := sized().FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, errSize
	}
	number, prefix, suffix := m[1], strings.ToLower(m[2]), m[3]
	size, ok := new(big.Rat).SetString(number)
	if !ok || prefix == "" && !size.IsInt() {
		return 0, errSize
	}
	base := big.NewRat(1024, 1)
	if strings.EqualFold(suffix, "b") {
		base.SetInt64(1000)
	}
	if prefix != "" {
		for range 1 + strings.Index("kmgt", prefix) {
			size.Mul(size, base)
		}
	}
	n := new(big.Int).Quo(size.Num(), size.Denom())
	if !size.IsInt() {
		n.Add(n, big.NewInt(int64(size.Sign())))
	}
	if !n.IsInt64() {
		return 0, errSize
	}
	return n.Int64(), nil
}
