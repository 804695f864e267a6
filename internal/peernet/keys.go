package peernet

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/strata-coord/strata/internal/text/textfile"
)

// Keys is an immutable list of cluster keys, each of 16, 24 or 32 bytes. The first is used for
// sending, and all are accepted when receiving, which allows a rolling key rotation. An empty list
// disables key authentication.
type Keys [][]byte

// ErrKeyFile indicates that a key file is unreadable, malformed, or accessible to other users.
var ErrKeyFile = errors.New("key file")

const (
	newKeySize  = 32
	maxKeyFile  = 64 << 10
	howToMakeIt = `make one with "(umask 077; strata key > FILE)"`
)

// NewKey generates a random cluster key, encoded as a line of a key file.
func NewKey() string {
	b := make([]byte, newKeySize)
	rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}

// ReadKeys reads a key file. Its errors wrap ErrKeyFile, and never contain a key.
func ReadKeys(path string) (Keys, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w: %s", ErrKeyFile, err, howToMakeIt)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrKeyFile, err)
	}
	// Group read access is allowed, because container secrets are often mounted that way. Windows
	// has no permission bits.
	if mode := info.Mode().Perm(); mode&0o027 != 0 && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("%w: %s is accessible to other users (mode %04o): run chmod 600 %s",
			ErrKeyFile, path, mode, path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxKeyFile+1))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrKeyFile, err)
	}
	keys, err := ParseKeys(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrKeyFile, path, err)
	}
	return keys, nil
}

// ParseKeys parses the contents of a key file: one base64 key per line. Empty lines and lines that
// start with # are ignored.
func ParseKeys(b []byte) (keys Keys, err error) {
	if len(b) > maxKeyFile {
		return nil, fmt.Errorf("the file is larger than %d bytes: want one key per line",
			maxKeyFile)
	}
	if b, err = textfile.Normalize(b); err != nil {
		return nil, err
	}
	line := 0
	for text := range strings.Lines(string(b)) {
		line++
		if text = strings.TrimSpace(text); text == "" || text[0] == '#' {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, fmt.Errorf("line %d is not valid base64: generate a key with %q",
				line, "strata key")
		}
		switch len(key) {
		case 16, 24, 32:
			keys = append(keys, key)
		default:
			return nil, fmt.Errorf("line %d has a key of %d bytes: want 16, 24 or 32 bytes: %s",
				line, len(key), howToMakeIt)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("the file contains no key: " + howToMakeIt)
	}
	return keys, nil
}
