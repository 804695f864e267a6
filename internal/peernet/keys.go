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
)

// Keys are the secrets of a cluster, of 16, 24 or 32 bytes each. The first is the one to send with,
// all are good for what is received, so that a cluster can change from one to another while some of
// its members do not know that yet. Empty: no secret. Not changed once read.
type Keys [][]byte

// ErrKeyFile: a file is not what Keys are kept in, or somebody else may read it.
var ErrKeyFile = errors.New("key file")

const (
	newKeySize  = 32
	maxKeyFile  = 64 << 10
	howToMakeIt = `make one with "(umask 077; strata key > FILE)"`
)

// NewKey makes a key, as a line of a key file.
func NewKey() string {
	b := make([]byte, newKeySize)
	rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}

// ReadKeys reads a key file. Error: ErrKeyFile; none shows a key.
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
	// The group may read it: a container's secret is often given that way. Windows has no such
	// bits.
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

// ParseKeys reads what a key file has: one key a line, in base64; empty lines and those that begin
// with # mean nothing.
func ParseKeys(b []byte) (keys Keys, err error) {
	if len(b) > maxKeyFile {
		return nil, fmt.Errorf("the file is larger than %d bytes: want one key per line",
			maxKeyFile)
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
