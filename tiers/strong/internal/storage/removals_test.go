package storage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

// A file is truncated gradually before its removal, unless a reader has it open.
func TestRemoverTruncatesOnlyUnreadFiles(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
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
		removed := make(chan struct{})
		r.remove(path, func() error {
			defer close(removed)
			info, err := os.Stat(path)
			if err == nil {
				shrunk = info.Size()
			}
			return errors.Join(err, os.Remove(path))
		})
		<-removed
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat after the removal = %v, want ErrNotExist", err)
		}
		want := int64(0)
		if read {
			want = size
		}
		if n, err := io.Copy(io.Discard, reader); n != want || shrunk != want || err != nil {
			t.Errorf("reading = %v: size at removal = %d, read %d bytes, %v; want %d",
				read, shrunk, n, err, want)
		}
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
		if err := reader.Close(); err == nil || r.reading.Load() != 0 {
			t.Errorf("second Close = %v with %d readers, want an error and 0",
				err, r.reading.Load())
		}
		r.wait()
	}
}

// Tools such as "cp -al" copy a data directory with hard links.
func TestRemoverKeepsDataOfLinkedFiles(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not report a file's links")
	}
	for name, link := range map[string]func(string, string) error{"hard": os.Link, "symbolic": os.Symlink} {
		dir := t.TempDir()
		saved, old := filepath.Join(dir, "saved"), filepath.Join(dir, "old")
		if err := errors.Join(os.WriteFile(saved, []byte("state"), 0o600), link(saved, old)); err != nil {
			t.Fatal(err)
		}

		r, removed := &remover{log: hclog.NewNullLogger()}, make(chan struct{})
		r.remove(old, func() error {
			defer close(removed)
			return os.Remove(old)
		})
		<-removed // wait would skip the truncation
		r.wait()

		if b, err := os.ReadFile(saved); string(b) != "state" {
			t.Errorf("after removing a %s link, the file holds %q, %v; want its data", name, b, err)
		}
	}
}
