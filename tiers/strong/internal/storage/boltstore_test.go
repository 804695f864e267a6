package storage

import (
	"errors"
	"maps"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// Earlier releases open the file with raft-boltdb, so the layout must not change.
func TestStableStoreLayout(t *testing.T) {
	path := filepath.Join(t.TempDir(), stableFile)
	s, err := openStable(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.GetUint64(currentTermKey); err == nil || err.Error() != "not found" {
		t.Errorf("missing key: got %v, want the error text that Raft expects", err)
	}
	err = errors.Join(
		s.SetUint64(currentTermKey, 258), s.Set([]byte("LastVoteCand"), []byte("m1")), s.Close(),
	)
	if err != nil {
		t.Fatal(err)
	}

	if s, err = openStable(path); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if term, err := s.GetUint64(currentTermKey); term != 258 || err != nil {
		t.Errorf("term after reopening: got %d, %v, want 258", term, err)
	}
	if _, err := s.GetUint64([]byte("LastVoteCand")); !errors.Is(err, ErrCorrupt) {
		t.Errorf("two-byte integer: got %v, want ErrCorrupt", err)
	}
	got := make(map[string]string)
	err = s.db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			got[string(name)] = ""
			return b.ForEach(func(key, value []byte) error {
				got[string(name)+"/"+string(key)] = string(value)
				return nil
			})
		})
	})
	want := map[string]string{
		"logs": "", "conf": "",
		"conf/CurrentTerm": "\x00\x00\x00\x00\x00\x00\x01\x02", "conf/LastVoteCand": "m1",
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("file contents: got %q, %v, want %q", got, err, want)
	}
}
