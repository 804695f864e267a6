package localtoken

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Find loads the newest token of an admin listener in a data directory. Older ones were left by
// processes that crashed.
func Find(dir string) (*Token, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("find the local admin token: %w", err)
	}
	var newest fs.FileInfo
	for _, e := range entries {
		if !IsFile(e.Name()) || strings.HasPrefix(e.Name(), peerFilePrefix) {
			continue
		}
		info, err := e.Info()
		if err == nil && (newest == nil || info.ModTime().After(newest.ModTime())) {
			newest = info
		}
	}
	if newest == nil {
		return nil, fmt.Errorf("find the local admin token in %s: %w: specify the data directory of a running process that has an admin listener, and does not have --trust-loopback", dir, fs.ErrNotExist)
	}
	return Read(filepath.Join(dir, newest.Name()))
}
