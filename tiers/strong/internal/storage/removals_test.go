package storage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// A file is made shorter before it goes, unless it is being read: then all of it can be.
func TestRemovals(t *testing.T) {
	for _, read := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "old")
		const size = 5*truncateStep + 7
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		r := &remover{log: hclog.NewNullLogger()}
		var reader io.ReadCloser
		var err error
		if read {
			reader, err = r.open(path)
		} else {
			reader, err = os.Open(path)
		}
		if err != nil {
			t.Fatal(err)
		}
		shrunk := int64(-1)
		gone := make(chan struct{})
		r.remove(path, func() error {
			defer close(gone)
			info, err := os.Stat(path)
			if err == nil {
				shrunk = info.Size()
			}
			return errors.Join(err, os.Remove(path))
		})
		<-gone
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("it is still there: %v", err)
		}
		want := int64(0)
		if read {
			want = size
		}
		if n, err := io.Copy(io.Discard, reader); n != want || shrunk != want || err != nil {
			t.Errorf(
				"read %v: %d bytes of %d were there, %d could be read: %v", read, shrunk, want, n,
				err,
			)
		}
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
		if err := reader.Close(); err == nil || r.reading.Load() != 0 {
			t.Errorf("closed twice: %v, %d readers", err, r.reading.Load())
		}
		r.wait()
	}
}
