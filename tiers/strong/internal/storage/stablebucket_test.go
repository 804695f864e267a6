package storage

import (
	"errors"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// raft-boltdb dereferences a nil bucket if a read-only file lacks it (hashicorp/raft-boltdb 34).
// A writable open would create the bucket instead, and the member would forget its term and vote.
func TestStableStoreWithoutBucketsIsCorrupt(t *testing.T) {
	dir := t.TempDir()
	if err := openOnce(t, Options{Dir: dir}, nil); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(filepath.Join(dir, stableFile), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		return errors.Join(tx.DeleteBucket([]byte("conf")), tx.DeleteBucket([]byte("logs")))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if err := openOnce(t, Options{Dir: dir}, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open() = %v, want %v", err, ErrCorrupt)
	}
}
