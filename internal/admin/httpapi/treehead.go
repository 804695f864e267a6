package httpapi

import (
	"context"
	"encoding/hex"
	"io"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// headBytes limits the hexadecimal preview of a value, in bytes of the value.
const headBytes = 512

// readHead returns the beginning of a value in hexadecimal, given the raw data of its znode. It
// fetches only the first chunks of a large value.
func readHead(ctx context.Context, t tiers.Tier, path string, raw []byte) (string, error) {
	var w headWriter
	if err := large.Copy(ctx, t, path, raw, &w, nil, 0); err != nil && len(w.head) < headBytes {
		return "", err
	}
	return hex.EncodeToString(w.head), nil
}

// headWriter keeps the first headBytes bytes, and then fails in order to stop the copy.
type headWriter struct{ head []byte }

// Write implements io.Writer.
func (w *headWriter) Write(b []byte) (int, error) {
	n := min(len(b), headBytes-len(w.head))
	w.head = append(w.head, b[:n]...)
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}
