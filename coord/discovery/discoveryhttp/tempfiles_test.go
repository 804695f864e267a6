package discoveryhttp

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

func TestStoreRemovesAbandonedTemporaryFiles(t *testing.T) {
	s := newStore(Storage{Dir: t.TempDir()})
	file := s.path(instanceKey{service: "api", id: "one"})
	for _, path := range []string{file, filepath.Join(s.Dir, sessionsName)} {
		// Abort a replacement to learn the temporary name, and recreate that file.
		var temp string
		disk := atomicfile.FS{Fsync: func(f *os.File) error {
			temp = f.Name()
			return os.ErrInvalid
		}}
		if err := disk.WriteFile(path, nil, 0o600); !errors.Is(err, os.ErrInvalid) {
			t.Fatal(err)
		}
		if err := os.WriteFile(temp, []byte("partial"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.start(func([]*record) {})
	s.close()
	entries, err := os.ReadDir(s.Dir)
	if err != nil || len(entries) != 1 || entries[0].Name() != lockName {
		t.Errorf("directory entries = %v, %v; want only the lock", entries, err)
	}
}
