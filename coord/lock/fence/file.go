package fence

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"sync"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// File is a [Store] backed by a single file, which only one process may use at a time. Each new
// highest token costs a rewrite of the file and two fsyncs; other tokens cause no I/O. The file is
// replaced atomically, so a crash leaves either the old or the new contents.
type File struct {
	path string

	mu      sync.Mutex       // held while writing the file
	highest map[string]int64 // the tokens known to be durable; guarded by mu
}

// contents is the JSON format of the token file.
type contents struct {
	Version int              `json:"version"`
	Tokens  map[string]int64 `json:"tokens"`
}

const fileVersion = 1

// OpenFile loads the token file at path. A missing file is treated as empty. An unreadable or
// corrupt file is an error, because ignoring it could let stale tokens through.
func OpenFile(path string) (*File, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &File{path: path, highest: make(map[string]int64)}, nil
	} else if err != nil {
		return nil, fmt.Errorf("read fencing token file: %w", err)
	}
	tokens, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("invalid fencing token file %s: %w", path, err)
	}
	return &File{path: path, highest: tokens}, nil
}

func decode(data []byte) (map[string]int64, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	var c contents
	if err := d.Decode(&c); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON object")
	}
	if c.Version != fileVersion {
		return nil, fmt.Errorf("unsupported format version %d, want %d", c.Version, fileVersion)
	}
	if c.Tokens == nil {
		return nil, errors.New(`missing "tokens" field`)
	}
	for resource, token := range c.Tokens {
		if token <= 0 {
			return nil, fmt.Errorf("invalid token for resource %q: %d", resource, token)
		}
	}
	return c.Tokens, nil
}

// Raise implements [Store].
func (f *File) Raise(_ context.Context, resource string, token int64) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if highest := f.highest[resource]; token <= highest {
		return highest, nil
	}
	// Update the map only after the write succeeds, so that no operation runs under a token that is
	// not durable.
	next := maps.Clone(f.highest)
	next[resource] = token
	if err := f.write(next); err != nil {
		return 0, fmt.Errorf("store fencing token: %w", err)
	}
	f.highest = next
	return token, nil
}

// write durably replaces the file.
func (f *File) write(tokens map[string]int64) error {
	data, err := json.Marshal(contents{Version: fileVersion, Tokens: tokens})
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(f.path, data, 0o600)
}
