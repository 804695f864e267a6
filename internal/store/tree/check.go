package tree

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
)

// Check verifies the framing and checksums of a snapshot without building a tree. It returns the
// same errors as Restore.
func Check(r io.Reader) error {
	b := bufio.NewReaderSize(r, chunkBytes)
	_, err := readMagic(b)
	var buf bytes.Buffer
	for last := false; !last && err == nil; {
		var payload []byte
		payload, err = readChunk(b, &buf)
		last = err == nil && isLast(payload)
	}
	if err == nil {
		err = atEnd(b)
	}
	if err != nil {
		return fmt.Errorf("tree: check a snapshot: %w", err)
	}
	return nil
}
