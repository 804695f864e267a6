package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/simple"
)

// fileStore keeps each znode in its own file. It does not call fsync, so its data survives a
// process crash but not necessarily a power failure.
type fileStore string

var _ simple.Store = fileStore("")

// file returns the name of a znode's file. Hashing the path gives a name that is valid on every
// file system, however long the path is.
func (f fileStore) file(path string) string {
	return filepath.Join(string(f), fmt.Sprintf("%x.json", sha256.Sum256([]byte(path))))
}

func (f fileStore) Get(path string) (z simple.Znode, err error) {
	text, err := os.ReadFile(f.file(path))
	if errors.Is(err, fs.ErrNotExist) {
		return z, tiers.ErrNoNode
	}
	if err == nil {
		err = json.Unmarshal(text, &z)
	}
	return z, err
}

func (f fileStore) Set(path string, z simple.Znode) error {
	text, err := json.Marshal(z)
	if err != nil {
		return err
	}
	half := f.file(path) + ".new"
	if err := os.WriteFile(half, text, 0o600); err != nil {
		return err
	}
	return os.Rename(half, f.file(path)) // atomic, so readers never see a partial file
}

func (f fileStore) Delete(path string) error { return os.Remove(f.file(path)) }
